"""`init` proposes `[services]` tables that are valid and hold no secret."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

import pytest
from tests.support.testrunner.sample_projects import write_project

from waggle.interfaces.commands.context import Context
from waggle.interfaces.system import create_runtime
from waggle.isolation.sandbox.service_spec import Service, TrySettings
from waggle.workqueue.settings.checkout import Checkout
from waggle.workqueue.settings.detection import propose_test_settings
from waggle.workqueue.settings.policy import WorkPolicy, parse_policy
from waggle.workqueue.settings.service_detection import propose_services

HIDDEN = "hunter2"
WORKFLOW = ".github/workflows/ci.yml"
COMPOSE = f"""
x-login: &login {{POSTGRES_USER: "${{DB_USER:-shop}}", POSTGRES_PASSWORD: {HIDDEN}}}
services:
  db:
    image: postgis/postgis:16
    environment: {{<<: *login, POSTGRES_DB: store}}
    ports: ["127.0.0.1:${{DB_PORT:-5433}}:5432"]
  cache: {{image: "valkey/valkey:8", ports: [{{target: 6379, published: 6380}}]}}
  api: {{image: postgrest/postgrest}}
  legacy: {{image: "mysql:8"}}
"""
DATABASE = {"compose.yaml": "services: {db: {image: postgres, ports: ['5432:5432']}}"}


def make_checkout(root: Path, files: dict[str, str]) -> Checkout:
    write_project(root, files)
    subprocess.run(["git", "init", "-q", str(root)], check=True)
    return Context(cwd=str(root), environ={}, runtime=create_runtime()).checkout


def propose(root: Path, files: dict[str, str]) -> tuple[WorkPolicy, str]:
    """Return the settings with the proposal pasted at their end, and the notes."""
    proposal, _ = propose_services(make_checkout(root, files))
    assert proposal is not None
    assert HIDDEN not in repr(proposal)
    pasted = f"{files.get('.waggle.toml', '')}\n{proposal.toml}"
    return parse_policy(pasted.encode()), "\n".join(proposal.notes)


def test_images_become_presets_or_are_named(tmp_path: Path) -> None:
    settings, notes = propose(tmp_path, {"compose.yaml": COMPOSE})
    assert settings.services == {
        "postgres": Service(kind="postgres", port=5433, user="shop", databases=("store",)),
        "redis": Service(kind="redis", port=6380),
    }
    assert "PostGIS extension" in notes
    assert "postgrest/postgrest (compose.yaml), mysql:8 (compose.yaml)" in notes
    assert "separate compose file" in notes


def test_only_variables_that_name_the_container_are_redirected(tmp_path: Path) -> None:
    dotenv = f"""
DATABASE_URL=postgres://me:{HIDDEN}@/x@localhost:5441/app?password={HIDDEN}
HOSTED_URL=postgres://you:{HIDDEN}@db.example.org/live
ADMIN_PASSWORD={HIDDEN}
DB_PORT=5441
STORE=store
"""
    override = (
        "services: {db: {environment: [POSTGRES_DB=$STORE, POSTGRES_USER=$ADMIN_PASSWORD], "
        "ports: ['5441:5432']}}"
    )
    settings, notes = propose(
        tmp_path, DATABASE | {".env": dotenv, "compose.override.yaml": override}
    )
    assert settings.services["postgres"] == Service(
        kind="postgres",
        port=5441,
        user="me",
        databases=("store", "app"),
        env={"DATABASE_URL": "postgres://me:{password}@127.0.0.1:{port}/app", "DB_PORT": "{port}"},
    )
    assert "starts empty" in notes


def test_include_extends_and_env_file_are_followed(tmp_path: Path) -> None:
    files = {
        "compose.yaml": "include: [{path: [ops/a/stack.yml, ops/a/local.yml]}, compose.yaml]",
        "compose.override.yaml": "services: {cache: {ports: ['6380:6379']}}",
        "ops/a/.env": "DB_PORT=5440",
        "ops/a/stack.yml": """
services:
  db: {extends: {file: ../b/base.yml, service: sql}, ports: ['1:5432']}
  cache: {image: redis, env_file: [{path: absent.env, required: false}]}
""",
        "ops/a/local.yml": "services: {db: {ports: ['${DB_PORT}:5432']}}",
        "ops/b/base.yml": """
services:
  sql: {extends: root, env_file: db.env}
  root: {image: postgres, environment: {POSTGRES_DB: store}}
""",
        "ops/b/db.env": f"""
LIVE_URL=postgres://you:{HIDDEN}@db.example.org/live
POSTGRES_USER=shop
POSTGRES_DB=overridden
POSTGRES_PASSWORD={HIDDEN}
""",
    }
    settings, notes = propose(tmp_path, files)
    assert settings.services == {
        "postgres": Service(kind="postgres", port=5440, user="shop", databases=("store",)),
        "redis": Service(kind="redis", port=6380),
    }
    assert "not read" not in notes


@pytest.mark.parametrize(
    ("compose", "expected"),
    [
        ("include: [gone.yml]", "`include` gone.yml in compose.yaml (there is no such file)"),
        ("include: [../outside.yml]", "outside the project"),
        ("include: [link.yml]", "outside the project"),
        (f"include: ['https://me:{HIDDEN}@example.org/a.git']", "https://example.org/a.git"),
        ("include: ['${STACK}']", "cannot tell its path"),
        ("include: [{}]", "names no file"),
        ("services: {a: {extends: {file: gone.yml, service: a}}}", "`extends` gone.yml"),
        ("services: {a: {extends: b}}", "did not find that service"),
        ("services: {a: {extends: a}}", "at most 10"),
        ("services: {a: {env_file: .env.local}}", "`env_file` .env.local"),
        (f"services: [{HIDDEN}", "compose.yaml (it is not valid YAML)"),
        (json.dumps({"services": {f"s{n}": {} for n in range(101)}}), "at most 100 services"),
    ],
    ids=range(12),
)
def test_unread_part_of_a_compose_file_is_named(
    compose: str, expected: str, tmp_path: Path
) -> None:
    (tmp_path / "outside.yml").write_text(DATABASE["compose.yaml"])
    (tmp_path / "project").mkdir()
    (tmp_path / "project/link.yml").symlink_to("../outside.yml")
    settings, notes = propose(tmp_path / "project", {"compose.yaml": compose})
    assert not settings.services
    assert expected in notes


def test_proposed_tests_keep_their_paths(tmp_path: Path) -> None:
    entry = '{ run = "jest", paths = ["web/**"], reads_source = false }'
    files = {".waggle.toml": f"tests = [{entry}]", ".gitlab-ci.yml": "types: {script: mypy .}"}
    proposal = propose_test_settings(make_checkout(tmp_path, files))
    assert proposal
    assert proposal.toml == f'tests = [{entry}, "mypy ."]\n'


def test_declared_tables_are_not_proposed_again(tmp_path: Path) -> None:
    declared = (
        '[services.db]\nkind = "postgres"\n[services.sql]\nrun = "x"\nport = 3306\n'
        '[try]\nrun = "x"\nport = 8001\n'
    )
    files = {
        "compose.yaml": COMPOSE,
        "manage.py": "DJANGO_SETTINGS_MODULE",
        ".waggle.toml": declared,
    }
    settings, notes = propose(tmp_path, files)
    assert list(settings.services) == ["db", "sql", "redis"]
    assert settings.try_ == TrySettings(run="x", port=8001)
    assert "mysql" not in notes


@pytest.mark.parametrize("image", ["postgres:16", "mysql"])
@pytest.mark.parametrize("file", [WORKFLOW, ".gitlab-ci.yml"])
def test_check_is_proposed_with_its_services(file: str, image: str, tmp_path: Path) -> None:
    env = {"MODE": "ci", "DATABASE_URL": f"postgres://ci:{HIDDEN}@localhost/ci"}
    job = {"services": {"db": {"image": image}}, "env": env, "steps": [{"run": "bin/rails test"}]}
    gitlab = {"services": [image], "test": {"variables": env, "script": ["bin/rails test"]}}
    document = {"on": "push", "jobs": {"test": job}} if file == WORKFLOW else gitlab
    checkout = make_checkout(tmp_path, {file: json.dumps(document)})
    proposal, keys = propose_services(checkout)
    before, after = (propose_test_settings(checkout, services=item) for item in ((), keys))
    assert proposal
    assert before
    assert after
    assert "CI starts" in before.untranslated[0]
    assert after.tests == (() if image == "mysql" else ("MODE=ci bin/rails test",))
    assert ('user = "ci"' in proposal.toml) == (image != "mysql")


@pytest.mark.parametrize(
    "value",
    ['a"\n[b]', "\x7f\x1b\x00", "é😀", "{id}", "9" * 5000, "0:5432", "80:5432", "99999:5432",
     "${A:-" * 2000, [[]], {"<<": "a"}, None],
    ids=range(12),
)  # fmt: skip
def test_any_value_gives_valid_tables(value: object, tmp_path: Path) -> None:
    keys = ("image", "ports", "command", "build", "environment")
    env = {"POSTGRES_USER": value, "POSTGRES_DB": value, str(value): "redis://localhost"}
    services = {
        "db": {"image": "postgres", "ports": [value], "environment": env},
        "cache": {"image": "redis", "ports": ["5432:6379"]},
        "web": {"build": ".", "ports": ["1:1"], "command": f"x -p 1 {value}", "environment": env},
        str(value)[:100]: dict.fromkeys(keys, value),
    }
    files = {
        "compose.yaml": json.dumps({"services": services}, ensure_ascii=True),
        WORKFLOW: json.dumps({"on": "push", "jobs": {"a": {"services": value, "env": value}}}),
        ".gitlab-ci.yml": json.dumps({"a": {"script": "x", "services": [value]}}),
        ".env": f"A=$A$A\nDB_USER={value}\nDB_URL=postgres://{value}@localhost:{value}/{value}",
    }
    settings, notes = propose(tmp_path, files)
    assert "proposes no [services]" not in notes
    assert all(line.isprintable() for line in notes.split("\n"))
    assert settings.services or len(str(value)) > 1000  # YAML limits the length of a key


def test_other_server_is_named_without_secrets_even_on_a_presets_port(tmp_path: Path) -> None:
    compose = "services: {mongo: {image: mongo, ports: ['5432:27017']}, odd: {image: $LINK}}"
    files = {"compose.dev.yaml": compose, ".env": f"LINK=https://a:{HIDDEN}@example.org"}
    assert "mongo (compose.dev.yaml), odd" in propose(tmp_path, DATABASE | files)[1]
