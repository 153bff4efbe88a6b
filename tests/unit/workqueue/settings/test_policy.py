"""`.waggle.toml` is read from a commit, errors give their line, and options only tighten it."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.conftest import World

from waggle.base.errors import WaggleError
from waggle.workqueue.settings.policy import (
    POLICY_BYTES_MAX,
    POLICY_FILE,
    Budget,
    WorkPolicy,
    parse_budget,
    parse_network,
    parse_policy,
    read_policy,
    tighten_policy,
)

FULL_POLICY = """# what is asked of the night
tests = [
  "pytest -q",
  "ruff check .",
]
setup = "pip install -e ."
review = ["deploy/**"]
agents = ["claude", "codex:gpt-5"]

[budget]
night = 20
"""
POLICY = WorkPolicy(
    tests=("pytest -q", "ruff check ."),
    setup="pip install -e .",
    review=("deploy/**",),
    agents=("claude", "codex:gpt-5"),
    budget=Budget(night=20),
)


def load_committed_policy(world: World, text: str | bytes | None) -> WorkPolicy:
    """Read the policy from a commit with this file, while the working tree has another."""
    repository = world.create_repository()
    path = Path(repository.work_tree or "", POLICY_FILE)
    if text is not None:
        path.write_bytes(text.encode() if isinstance(text, str) else text)
    world.git(repository, "add", ".")
    world.git(repository, "commit", "-qm", "a", "--allow-empty")
    path.write_text("tests = []\n")
    return read_policy(repository, world.git(repository, "rev-parse", "HEAD"))


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ('\nnetwork = ["a.test", "a b"]\n', "line 2: network: 'a b' is not a valid host"),
        ('network = [\n"a.test", # not "*"\n"*",\n"b.test"\n]', "line 3: network: '\\*'"),
        ('network = [\n"a.test",\n"a/b"]', "line 3: network: 'a/b'"),
        ('network = ["any"]', "line 1: network: 'any' is not a valid host"),
        ('setup = "x"\nnetwork = "a.test"\n', "line 2: .*network"),
        ("[budget]\nnight = 1\nnetwork = []\n", "line 3: network must come before"),
    ],
)
def test_an_invalid_allow_list_names_the_line(world: World, text: str, problem: str) -> None:
    with pytest.raises(WaggleError, match=f"{POLICY_FILE}, {problem}"):
        load_committed_policy(world, text)


@pytest.mark.parametrize(
    ("text", "options", "expected"),
    [
        ("", [], ()),
        ("network = []", [], ()),
        ('network = ["defaults", "a"]', ["b"], ("a", "b")),
        ('network = ["a"]', ["any"], "any"),
        ('network = "any"', ["b"], "any"),
    ],
)
def test_the_allow_list_is_on_unless_it_is_lifted(
    text: str, options: list[str], expected: object
) -> None:
    loaded = parse_policy(text.encode())
    assert loaded.network == parse_network(text.encode())
    assert tighten_policy(loaded, network=options).network == expected


def test_policy_is_read_only_from_the_commit(world: World) -> None:
    assert load_committed_policy(world, FULL_POLICY) == POLICY


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_policy_is_read_in_common_editor_encodings(world: World, encoding: str) -> None:
    saved = FULL_POLICY.replace("\n", "\r\n").encode(encoding)
    assert load_committed_policy(world, saved) == POLICY


def test_known_acp_agents_may_be_listed(world: World) -> None:
    assert load_committed_policy(world, 'agents = ["acp:qwen --acp"]\n').agents == (
        "acp:qwen --acp",
    )


def test_missing_file_gives_an_empty_policy(world: World) -> None:
    assert load_committed_policy(world, None) == WorkPolicy()
    with pytest.raises(WaggleError):  # otherwise a missing commit would drop every requirement
        read_policy(world.create_repository("two"), "ab" * 20)


@pytest.mark.parametrize(
    ("text", "line", "meant"),
    [
        ('\nreveiw = ["a"]\n', 2, "review"),
        ('Tests = ["a"]\n', 1, "tests"),
        ('"tests.paths" = {}\n', 1, "tests"),
        ("[budgets]\nnight = 1\n", 1, "budget"),
        ("[budget]\ntask = 1\nnigth = 1\n", 3, "night"),
        ("[budget]\ntask = 1\nweek = 1\n", 3, "task"),
        ('[forge]\nlable = "x"\n', 2, "label"),
        ('[try]\nrun = "x"\nprot = 1\n', 3, "port"),
        ('[services.db]\nknid = "redis"\n', 2, "kind"),
        ('[schedules.brief]\ncron = "x"\ntimzone = "UTC"\n', 3, "timezone"),
        ('tests = [{ run = "a", path = ["b"] }]\n', 1, "paths"),
        ('[[slow_tests]]\nrun = "a"\nreplace = ["b"]\n', 3, "replaces"),
    ],
)
def test_an_unknown_key_is_an_error_that_names_the_nearest(text, line, meant) -> None:
    with pytest.raises(WaggleError, match=f"line {line}: .*`{meant}`") as caught:
        parse_policy(text.encode())
    assert caught.value.code == "invalid"


def test_a_budget_still_limits_beside_a_mistake() -> None:
    assert parse_budget(b"reveiw = []\n[budget]\nnight = 1\nweek = 2\n") == Budget(night=1)


@pytest.mark.parametrize(
    ("text", "line", "expected"),
    [
        ('setup = "x"\nports = [5432, 70000]\n', 2, "ports[1]: expected"),
        ('\ntest_timeout = "30m"\n', 2, "test_timeout: expected a number"),
        ("\nagent_timeout = 0\n", 2, "agent_timeout: expected"),
        ("\ntest_timeout = nan\n", 2, "test_timeout: expected"),
        ('\nknown_failures = "test_a"\n', 2, "known_failures: expected a list"),
        ("\nplaceholder_tests = 1\n", 2, "placeholder_tests: expected"),
        ('[budget]\nnight = 1\nslow_tests = ["a"]\n', 3, "slow_tests must come before any"),
        ('setup = "x"\ntests = "pytest"\n', 2, "tests: expected a list, got a string"),
        ('\n# a\ntests = [\n  "a",\n  3,\n]\nreview = []\n', 3, "tests[1]: expected a string"),
        ('review = ["a"]\nreview = ["b"]\n', 2, "overwrite"),
        ('review = [""]', 1, "review[0]"),
        ('review = ["a", "/"]', 1, "empty glob"),
        ('agents = ["claude", "sh -c evil"]', 1, "'sh -c evil' is not a known client"),
        ('agents = ["acp:gemini --acp -x"]', 1, "'acp:gemini --acp -x' is not a known client"),
        ('agents = ["claude:opus --settings x"]', 1, "is not a known client"),
        ("budget = 3", 1, "budget: expected a table"),
        ("[budget]\nnight = 1\ntask = -1\n", 3, "budget.task: expected"),
        ("[budget]\n\nnight = inf\n", 3, "budget.night: inf is not a valid amount"),
        (b"# caf\xe9", 0, "line 1 is not valid UTF-8"),
        (f"# {'x' * POLICY_BYTES_MAX}\n", 0, "larger"),
        (f"x = {'[' * 5000}", 0, ""),
    ],
)
def test_error_reports_its_line(world: World, text: str | bytes, line: int, expected: str) -> None:
    with pytest.raises(WaggleError) as caught:
        load_committed_policy(world, text)
    assert caught.value.code == "invalid"
    assert expected in caught.value.message
    assert f"line {line or ''}" in caught.value.message or not line
    assert "\n" not in caught.value.message


def test_listed_paths_and_the_policy_file_need_review() -> None:
    assert not POLICY.explain_required_review(["src/a.py", "docs/deploy"])
    reason = POLICY.explain_required_review(["src/a.py", "deploy/eu/x.yml"])
    assert "edits deploy/eu/x.yml, which" in reason
    assert f"edits {POLICY_FILE}, which" in WorkPolicy().explain_required_review([POLICY_FILE])


def test_options_tighten_and_never_loosen() -> None:
    assert tighten_policy(POLICY) == POLICY
    found = tighten_policy(
        POLICY,
        tests=["mypy", "pytest -q"],
        setup="make",
        review=["*.sql"],
        agents=["claude:opus"],
        daily_budget=50,
        task_budget=2,
    )
    assert found == WorkPolicy(
        tests=("pytest -q", "ruff check .", "mypy"),
        setup="pip install -e . && make",
        review=("deploy/**", "*.sql"),
        agents=("claude:opus",),
        budget=Budget(night=20, task=2),
    )
    assert tighten_policy(POLICY, agents=["codex:gpt-5", "mine=claude --model x"]).agents
    for agent in ("codex", "codex:gpt-4", "gemini", "python agent.py"):
        with pytest.raises(WaggleError, match="allows only"):
            tighten_policy(POLICY, agents=[agent])
    assert tighten_policy(WorkPolicy(), agents=["python agent.py"]).agents == ("python agent.py",)
