"""Which Compose files and commands are refused."""

from __future__ import annotations

import pytest

from waggle.isolation.sandbox.services.compose_rules import iter_problems

COMPOSE = "docker compose -f ci/stack -p {id}"
SAFE = "services: {db: {image: x}}"


def list_problems(text: str = SAFE, start: str = f"{COMPOSE} up", **files: str) -> list[str]:
    contents = {"ci/stack": text, "ci/db.env": "A=1", **files}
    commands = {"start": start, "stop": f"{COMPOSE} down -v"}
    return list(iter_problems(commands, {path: item.encode() for path, item in contents.items()}))


@pytest.mark.parametrize(
    "setting",
    [
        "ports: [6379, 6379/udp, '127.0.0.1::6379', '[::1]::6379', '0:6379', 3000-3005]",
        "ports: [{target: 6379, host_ip: 127.0.0.1}, {target: 1, published: 0}]",
        "volumes: [/data, {type: tmpfs, target: /a}, {type: volume, target: /b}]",
        "environment: {container_name: x, PASSWORD: '${PASSWORD}'}",
        "env_file: [./db.env, {path: db.env}]",
        "network_mode: 'service:other', privileged: false",
        "<<: {ports: ['1:1']}, ports: ['1']",
    ],
)
def test_harmless_setting_is_accepted(setting: str) -> None:
    assert list_problems(f"services: {{db: {{{setting}}}}}") == []


@pytest.mark.parametrize(
    "setting",
    [
        *(f"ports: ['{port}']" for port in ("1:1", "127.0.0.1:1:1", "[::1]:1:1", "1-2:1", "$P")),
        *(f"volumes: ['{item}']" for item in ("data:/a", "./a:/a", "/a:/a:ro", "~/a:/a", "/$V")),
        "ports: [{target: 1, published: 1}]",
        "ports: [{target: 1, published: '${P:-}'}]",
        "ports: [{<<: {published: 1}, target: 1}]",
        "volumes: [{type: volume, source: data, target: /a}]",
        "volumes: [{type: bind, target: /a}]",
        "container_name: db",
        "extends: {file: ../compose.yaml, service: db}",
        "extends: other",
        "label_file: ../../labels",
        "env_file: [{path: '${FILE}', required: false}]",
        "volumes_from: ['container:db']",
        "network_mode: host",
        "network_mode: 'container:db'",
        "network_mode: '${MODE}'",
        "pid: host",
        "privileged: true",
        "env_file: /home/me/shop/.env",
        "env_file: [{path: ../../.env}]",
    ],
)
def test_dangerous_setting_is_refused_directly_and_through_an_anchor(setting: str) -> None:
    for text in (
        f"services: {{my.db: {{{setting}}}}}",
        f"x-a: &a {{{setting}}}\nx-b: &b {{<<: *a}}\nservices: {{db: {{<<: [{{}}, *b]}}}}",
        f"<<: {{services: {{db: {{{setting}}}}}}}\n---\n{SAFE}",
    ):
        (problem, *_) = list_problems(text)
        assert f".{setting.partition(':')[0]}" in problem


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("volumes: {data: }", "volumes.data"),
        ("volumes: {data: {external: true}}", "volumes.data"),
        ("include: [../compose.yaml]", "include"),
        ("include: [{path: [db.env], env_file: db.env}]", "include.path"),
        ("networks: {default: {name: shop_default}}", "networks.default.name"),
        ("networks: {a: {external: '${E}'}}", "networks.a.external"),
        ("networks: {a: {driver: host}}", "networks.a.driver"),
        ("secrets: {a: {file: /home/me/key}}", "secrets.a.file"),
        ("services: [", "not valid YAML"),
        ("a: &a [*a]", "not valid YAML"),
        (
            "x0: &x0 a\n" + "".join(f"x{n + 1}: &x{n + 1} [*x{n}, *x{n}]\n" for n in range(60)),
            "more than",
        ),
    ],
)
def test_dangerous_or_unreadable_file_is_refused(text: str, expected: str) -> None:
    assert expected in list_problems(text)[0]


def test_refusal_of_a_container_name_explains_the_risk_and_the_remedy() -> None:
    (problem,) = list_problems("services: {db: {container_name: shop}}")
    assert "could be the name of a container that you already use" in problem
    assert problem.endswith("Remove `container_name`")


@pytest.mark.parametrize(
    ("start", "expected"),
    [
        ("docker-compose -f ci/stack up", "Add `-p {id}`"),
        ("sh up.sh", "Add `-p {id}`"),
        ("echo {id}; podman compose --ansi never --project-name=shop up", "fixed project name"),
        ("docker compose -p {id} \\\n  -f ~/shop/compose.yaml up", "not listed"),
        ("docker compose -p {id} --project-directory /shop up", "not listed"),
        ("cd ~/shop && docker compose -p {id} up", "changes to another directory"),
        ("COMPOSE_FILE=/shop/compose.yaml docker compose -p {id} up", "COMPOSE_ variable"),
    ],
)
def test_dangerous_command_is_refused(start: str, expected: str) -> None:
    assert expected in list_problems(start=start)[0]


def test_options_of_other_commands_are_not_mistaken_for_those_of_compose() -> None:
    start = "docker compose -f './ci/stack' -p \"{id}\" exec db redis-cli -p 1 && rm -f x"
    assert list_problems(start=start) == []
    assert list(iter_problems({"start": "composer -p 1", "stop": "true"}, {"a.yml": b"["})) == []


@pytest.mark.parametrize(
    ("path", "text"),
    [
        ("compose.override.yaml", "volumes: {data: }"),
        ("other.yml", "services: {db: {container_name: db}}"),
        (".env", "COMPOSE_FILE=/shop/compose.yaml"),
    ],
)
def test_files_that_no_option_names_are_checked_too(path: str, text: str) -> None:
    assert path in list_problems(**{path: text})[0]
