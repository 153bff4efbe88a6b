"""The `[env]` and `[skipped]` tables, and test commands with paths."""

from __future__ import annotations

import pytest

from waggle.base.errors import WaggleError
from waggle.workqueue.settings.policy import parse_policy


def test_variables_are_literal_and_env_is_also_a_key_of_other_tables() -> None:
    policy = parse_policy(
        b'[env]\nA = 5\nB = true\nC = "$HOME"\n[try]\nrun = "x"\nport = 8000\nenv = { D = 1 }\n'
        b'[services.db]\nkind = "redis"\nenv = { E = "1" }\n[skipped]\n"t.yml" = "needs a GPU"\n'
    )
    assert policy.env == {"A": "5", "B": "true", "C": "$HOME"}
    assert policy.skipped == {"t.yml": "needs a GPU"}


def test_a_large_project_can_skip_all_its_steps() -> None:
    rows = "".join(f'"ci.yml/{n}" = "{"a reason " * 20}"\n' for n in range(1000))
    assert len(parse_policy(f"[skipped]\n{rows}".encode()).skipped) == 1000


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('[env]\nA = 1\ntests = ["x"]', "line 3: tests must come before"),
        ('[env]\nsetup = "x"', "line 2: setup must come before"),
        ('[skipped]\ntests = ["x"]', "line 2: tests must come before"),
        ('[skipped]\ntests = "x"', "line 2: tests must come before"),
        ('[skipped]\nhold_risk = "high"', "line 2: hold_risk must come before"),
        ('[skipped]\nsetup = "x"', "line 2: setup must come before"),
        ("[skipped]\nnetwork = []", "line 2: network must come before"),
        ('[env]\nA = 1\n[skipped]\nlint = " "', "line 4: skipped: give the reason"),
        ('tests = [{ run = "x", path = ["a"] }]', "line 1: `tests.path`"),
        ('tests = [{ run = "x", paths = [] }]', "line 1: tests.*paths"),
        ('tests = [{ run = "x", paths = ["./a"] }]', "from the root"),
        ('tests = ["x", { run = "x", paths = ["a"] }]', "once"),
        ('[[tests]]\nrun = "x"\n[[tests]]\nrun = "y"\nsetup = "z"', "setup"),
        ('env = ["A"]', "line 1"),
        ("[env]\nA = 1\nB = 3.10", "line 3: env cannot set B: .* quotes"),
        ('[env]\n"-i" = 1', "cannot set -i"),
        ('[env]\nPATH = "bin"', "cannot set PATH"),
        ('[env]\nEXAM_REPORT = ""', "reporters"),
        ('[env]\nno_proxy = "*"', "proxy is a setting of each device"),
        ('[env]\nPGPORT = 1\n[services.db]\nkind = "postgres"', "line 2: .* service db"),
        ('[try]\nrun = "x"\nport = 8000\nenv = { WAGGLE_RUN = "" }', "line 4: .* WAGGLE_RUN"),
    ],
)
def test_a_mistake_is_refused_with_its_line(text: str, message: str) -> None:
    with pytest.raises(WaggleError, match=message):
        parse_policy(text.encode())
