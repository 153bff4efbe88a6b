"""Everything that is appended is checked against this device's own secrets."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.conftest import ANN, World

from waggle.base.errors import ERROR_KINDS, WaggleError
from waggle.base.secretscan.local_values import LocalSecrets
from waggle.base.secretscan.scanner import scan_text
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.tasks import TaskAdd
from waggle.core.votes.candidates import Candidate
from waggle.interfaces.cli.main import run_command_line

PASSWORD = "correct-horse-7"  # noqa: S105 - made up
"""A secret that no pattern recognizes."""


def get_work_tree(space: LocalSpace) -> Path:
    return Path(space.repository.work_tree or "")


def append_expecting_quarantine(space: LocalSpace, title: str) -> str:
    with pytest.raises(WaggleError) as caught:
        space.append(Draft(body=TaskAdd(title=title)), ANN)
    assert caught.value.code == "held"
    assert PASSWORD not in f"{caught.value.message} {caught.value.next_step}"
    return caught.value.message


@pytest.mark.parametrize(
    ("name", "value", "secret"),
    [
        ("DB_PASSWORD", PASSWORD, PASSWORD),
        ("dbPassword", PASSWORD, PASSWORD),
        ("SERVICE_KEYS", "9f8e7d6c5b4a", "9f8e7d6c5b4a"),
        ("DATABASE_URL", f"postgres://app:{PASSWORD}@db/prod", PASSWORD),
        ("SSH_AUTH_SOCK", "/run/user/1000/agent.7", None),
        ("TOKEN_LIMIT", "200000ab", None),
        ("PWD", "/home/ann7/project", None),
        ("API_KEY", "changeme123", None),
        ("PASSWORD", "postgres", None),
        ("AUTH_FROM", "ann7@example.org", None),
        ("EDITOR_THEME", PASSWORD, None),
    ],
)
def test_secret_is_recognized_by_name_and_value(name: str, value: str, secret: str | None) -> None:
    assert list(LocalSecrets(None, {name: value}).get_variable_names_by_secret()) == (
        [secret] if secret else []
    )


def test_secret_from_environment_is_quarantined(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("VAULT_PASS", PASSWORD)
    space = world.open_space()
    assert "title:1 looks like the value of VAULT_PASS" in append_expecting_quarantine(
        space, f"log in with {PASSWORD}"
    )
    with pytest.raises(WaggleError, match="looks like the value of VAULT_PASS"):
        space.append(Draft(body=TaskAdd(title="fine"), key=PASSWORD), ANN)
    assert space.journal.get_head("main")[0] == 0


def test_env_file_is_reread_when_changed(space: LocalSpace) -> None:
    space.append(Draft(body=TaskAdd(title=f"{PASSWORD} means nothing yet")), ANN)
    path = get_work_tree(space) / ".env.local"
    path.write_text(f'# local\nexport DB_PASSWORD="{PASSWORD}" # of the test database\n')
    assert "DB_PASSWORD" in append_expecting_quarantine(space, f"log in with {PASSWORD}")
    path.write_text("DB_PASSWORD=another-horse-8\n")
    space.append(Draft(body=TaskAdd(title=f"{PASSWORD} means nothing any more")), ANN)
    append_expecting_quarantine(space, "log in with another-horse-8")


def test_env_files_in_subdirectories_are_read_but_samples_are_not(space: LocalSpace) -> None:
    work_tree = get_work_tree(space)
    (work_tree / "backend").mkdir()
    (work_tree / "backend" / ".env").write_text("DB_PASSWORD=another-horse-8\n")
    (work_tree / ".env.example").write_text(f"DB_PASSWORD={PASSWORD}\n")
    assert LocalSecrets(str(work_tree), {}).get_variable_names_by_secret() == {
        "another-horse-8": "DB_PASSWORD"
    }


def test_vote_whose_key_is_a_secret_is_quarantined(
    world: World, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    space = world.open_space()
    work_tree = get_work_tree(space)
    body = Candidate(task=world.add_task(space).id, text="mine", result="ab" * 16)
    candidate = space.append(Draft(body=body), ANN).id
    space.refresh_view()
    monkeypatch.chdir(work_tree)
    vote = ["vote", candidate, "--up"]
    (work_tree / ".env").write_text(f"DB_PASSWORD={PASSWORD}\n")
    assert run_command_line([*vote, "--key", PASSWORD]) == ERROR_KINDS["held"].status
    assert run_command_line([*vote, "--key", "mine"]) == 0
    assert "vote" in capsys.readouterr().out


@pytest.mark.parametrize("title", ["make the test pass", "Reads well, passes 41 of 44 tests!"])
def test_ordinary_sentences_are_not_secrets(title: str) -> None:
    assert not scan_text(title, location="title")


def test_the_key_of_an_effect_is_no_secret() -> None:
    environ = {"WAGGLE_KEY": "task:mail/a24f523536e5ebfb", "MAIL_KEY": "b24f523536e5ebfb"}
    assert list(LocalSecrets(None, environ).get_variable_names_by_secret().values()) == ["MAIL_KEY"]
