"""`init` proposes `[services]` and `[try]` tables that are valid and hold no secret."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

import pytest
from tests.support.testrunner.sample_projects import write_project

from waggle.commands.context import Context
from waggle.commands.service_detection import propose_services
from waggle.commands.test_detection import propose_test_settings
from waggle.sandbox.service_spec import Service, TrySettings
from waggle.system import create_runtime
from waggle.workqueue.settings.policy import WorkPolicy, parse_policy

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


def make_context(root: Path, files: dict[str, str]) -> Context:
    write_project(root, files)
    subprocess.run(["git", "init", "-q", str(root)], check=True)
    return Context(cwd=str(root), environ={}, runtime=create_runtime())


def propose(root: Path, files: dict[str, str]) -> tuple[WorkPolicy, str]:
    """Return the settings with the proposal pasted at their end, and the notes."""
    proposal, _ = propose_services(make_context(root, files))
    assert proposal is not None
    assert HIDDEN not in repr(proposal)
    pasted = f"{files.get('.waggle.toml', '')}\n{proposal.toml}"
    return parse_policy(pasted.encode()).policy, "\n".join(proposal.notes)


def test_images_become_presets_or_are_named(tmp_path: Path) -> None:
    settings, notes = propose(tmp_path, {"compose.yaml": COMPOSE})
    assert settings.services == {
        "postgres": Service(kind="postgres", port=5433, user="shop", databases=("store",)),
        "redis": Service(kind="redis", port=6380),
    }
    assert "PostGIS extension" in notes
    assert "postgrest/postgrest (compose.yaml), mysql:8 (compose.yaml)" in notes
    assert "separate compose file" in notes


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        (
            {
                ".env": f"DATABASE_URL=postgres://me:{HIDDEN}@/x@localhost:5440/app?password={HIDDEN}"
            },
            (
                5440,
                "me",
                ("app",),
                {"DATABASE_URL": "postgres://me:{password}@127.0.0.1:{port}/app"},
            ),
        ),
        (
            {"api/.env": f"DB_PORT=5440\nDB_USER=me\nDB_PASSWORD={HIDDEN}"},
            (
                5440,
                "me",
                ("me",),
                {"DB_PASSWORD": "{password}", "DB_PORT": "{port}", "DB_USER": "me"},
            ),
        ),
        (
            {".env": f"DB_URL=postgres://me:{HIDDEN}@db.example.org/live"},
            (
                5432,
                "postgres",
                ("postgres",),
                {"DB_URL": "postgres://postgres:{password}@127.0.0.1:{port}/postgres"},
            ),
        ),
        (
            {"app/settings.py": 'getenv("DB_NAME", "app"), getenv("DB_HOST", "db")'},
            (5432, "postgres", ("app",), {"DB_HOST": "127.0.0.1"}),
        ),
        (
            {"application.properties": "url=${DB_URL:jdbc:postgresql://localhost/app}"},
            (5432, "postgres", ("app",), {"DB_URL": "jdbc:postgresql://127.0.0.1:{port}/app"}),
        ),
        (
            {".env": "DB_CONNECTION=mysql\nDB_PORT=3306\nDATABASE_URL=mysql://localhost/app"},
            (5432, "postgres", ("postgres",), {}),
        ),
        (
            {
                ".env": f"ADMIN_PASSWORD={HIDDEN}\nSTORE=app",
                "compose.override.yaml": "services: {db: {environment: "
                "[POSTGRES_DB=$STORE, POSTGRES_USER=$ADMIN_PASSWORD], ports: ['5441:5432']}}",
            },
            (5441, "postgres", ("app",), {}),
        ),
    ],
    ids=["url", "pair", "hosted", "source", "jdbc", "other-database", "override"],
)
def test_preset_is_what_the_settings_expect(
    files: dict[str, str], expected: tuple[object, ...], tmp_path: Path
) -> None:
    service = propose(tmp_path, DATABASE | files)[0].services["postgres"]
    assert (service.usual_port, service.user, service.databases, service.env) == expected


def test_each_of_two_servers_gets_its_own_variables(tmp_path: Path) -> None:
    files = {
        "compose.test.yaml": "services: {second: {image: postgres, ports: ['5433:5432']}}",
        ".env": "DB_URL=postgres://a@localhost/one\nTEST_DB_URL=postgres://b@localhost:5433/two",
    }
    services = propose(tmp_path, DATABASE | files)[0].services.values()
    found = [(item.usual_port, item.databases, *item.env) for item in services]
    assert found == [(5432, ("one",), "DB_URL"), (5433, ("two",), "TEST_DB_URL")]


@pytest.mark.parametrize(
    ("files", "init", "run"),
    [
        (
            {"api/manage.py": "DJANGO_SETTINGS_MODULE"},
            "cd api && ../.venv/bin/python manage.py migrate",
            "cd api && ../.venv/bin/python manage.py runserver {port} --noreload",
        ),
        (
            {"Gemfile": "", "bin/rails": "", "config/database.yml": ""},
            "bin/rails db:prepare",
            "bin/rails server -p {port}",
        ),
        (
            {"package.json": '{"scripts": {"dev": "vite"}}', "prisma/schema.prisma": ""},
            "npx prisma db push",
            "npm run dev -- --port {port}",
        ),
        ({"package.json": '{"scripts": {"dev": "next dev"}}'}, None, "PORT={port} npm run dev"),
        ({"package.json": '{"scripts": {"dev": "vite build --watch"}}'}, None, None),
        (
            {
                "alembic.ini": "",
                ".venv/bin/uvicorn": "",
                "compose.dev.yaml": "services: {web: {build: ., ports: ['80:8000'], "
                "command: uvicorn app:app --host 0.0.0.0 --port 8000}}",
            },
            ".venv/bin/python -m alembic upgrade head",
            ".venv/bin/uvicorn app:app --host 127.0.0.1 --port {port}",
        ),
        (
            {
                "compose.dev.yaml": f"services: {{a: {{build: ., ports: ['81:81'], "
                f"command: x -p 81 --token {HIDDEN}}}}}"
            },
            None,
            None,
        ),
    ],
    ids=["django", "rails", "prisma", "next", "library", "compose", "secret"],
)
def test_framework_gives_init_and_try(
    files: dict[str, str], init: str | None, run: str | None, tmp_path: Path
) -> None:
    write_project(tmp_path, {".venv/bin/python": ""})
    (tmp_path / ".venv/bin/python").chmod(0o755)
    settings, _ = propose(tmp_path, DATABASE | files)
    assert (settings.services["postgres"].init, settings.try_ and settings.try_.run) == (init, run)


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
    context = make_context(tmp_path, {file: json.dumps(document)})
    proposal, keys = propose_services(context)
    before, after = (propose_test_settings(context, services=item) for item in ((), keys))
    assert proposal
    assert before
    assert after
    assert "CI starts services" in before.untranslated[0]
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
    assert "no services are proposed" not in notes
    assert all(line.isprintable() for line in notes.split("\n"))
    assert settings.services or len(str(value)) > 1000  # YAML limits the length of a key


def test_other_server_is_named_without_secrets_even_on_a_presets_port(tmp_path: Path) -> None:
    compose = "services: {mongo: {image: mongo, ports: ['5432:27017']}, odd: {image: $LINK}}"
    files = {"compose.dev.yaml": compose, ".env": f"LINK=https://a:{HIDDEN}@example.org"}
    assert "mongo (compose.dev.yaml), odd" in propose(tmp_path, DATABASE | files)[1]
