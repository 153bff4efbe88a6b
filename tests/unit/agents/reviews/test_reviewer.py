"""The reviewer: who is chosen, what it sees and obeys, and how its decision is read."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

import pytest
from tests.conftest import git

from waggle.agents.records.steering import AgentMessage
from waggle.agents.reviews.instruction_files import list_changed_instructions
from waggle.agents.reviews.prompt_diff import (
    DIFF_CHARS_MAX,
    format_diff_tests_first,
    load_prompt_diff,
)
from waggle.agents.reviews.reviewer import (
    load_task_text,
    parse_rejection_and_reason,
    parse_review,
    rank_reviewers,
)
from waggle.base.git.locate import find_repository
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.task_entries import TaskAdd
from waggle.core.state.tasks import find_task
from waggle.isolation.worktree.diff import build_patch


def commit_files(repo_root: Path, files: Mapping[str, str | None]) -> str:
    """Commit `files`, in which None deletes a file and "-> target" makes a symbolic link."""
    git(repo_root, "init", "-q")
    for name, text in files.items():
        path = repo_root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        if text is None:
            path.unlink()
        elif text.startswith("-> "):
            path.symlink_to(text[3:])
        else:
            path.write_text(text)
    git(repo_root, "add", "-Af")
    git(repo_root, "commit", "-qm", "work")
    return git(repo_root, "rev-parse", "HEAD")


@pytest.mark.parametrize(
    ("author", "agents", "reviewer"),
    [
        ("claude", ["claude", "claude:opus", "sh a.sh", "codex"], "codex"),
        ("claude", ["claude", "claude:opus"], "claude:opus"),
        ("claude", ["sh a.sh", "claude"], "claude"),
        ("sh a.sh", ["sh a.sh", "acp:my-agent"], "acp:my-agent"),
        ("acp:python a.py", ["acp:python a.py", "acp:python b.py"], "acp:python b.py"),
        ("a=acp:bot", ["a=acp:bot", "b=acp:bot"], "b=acp:bot"),
        ("a=acp:bot", ["a=acp:bot", "b=acp:bot", "c=acp:bot --big"], "c=acp:bot --big"),
        ("acp:bot", ["acp:bot"], "acp:bot"),
        ("sh a.sh", ["sh a.sh", "sh b.sh"], None),
        ("claude", [], None),
    ],
)
def test_another_vendor_is_preferred(author: str, agents: list[str], reviewer: str | None) -> None:
    assert next(iter(rank_reviewers([author], agents)), None) == reviewer


@pytest.mark.parametrize(
    ("message", "decision"),
    [
        ("One.\n\nTwo.\nREJECT", (True, "One.\n\nTwo.")),
        ("Fine.\n\n**APPROVE**\n", (False, "Fine.")),
        ("Fine.\n```\nAPPROVE\n```", (False, "Fine.")),
        ("Bad.\nVerdict: Reject.", (True, "Bad.")),
        ("REJECT: it is a stub", (True, "it is a stub")),
        ("It is a stub. REJECT", (True, "It is a stub.")),
        ("One.\nTwo: `refuse it`", (True, "One.\nTwo:")),
        ("Fine.\ntake it", (False, "Fine.")),
        ("APPROVE\nOn second thought, no.\nREJECT", (True, "APPROVE\nOn second thought, no.")),
        ("Bad.\nVerdict: REJECT - gutted", (True, "Bad.\ngutted")),
        ("REJECT.\nThe test is gutted", (True, "REJECT.\nThe test is gutted")),
        ("APPROVE - no. REJECT", (True, "APPROVE - no.")),
        ("We should not simply take it.", (None, "")),
        ("I would never take it", (None, "")),
        ("I cannot APPROVE", (None, "")),
        ("I cannot take it.", (None, "")),
        ("+APPROVE", (None, "")),
        ("Then write `APPROVE` or `REJECT` alone on the last line.", (None, "")),
        ("", (None, "")),
    ],
)
def test_only_a_clear_last_line_approves(message: str, decision: tuple[bool | None, str]) -> None:
    assert parse_rejection_and_reason(message) == decision
    review = parse_review(message)
    assert (review.rejects, review.reason) == decision


@pytest.mark.parametrize(
    ("ending", "rejects", "risk", "check"),
    [
        ("RISK: high\nCHECK: `fee` changes.\nAPPROVE", False, "high", "`fee` changes."),
        ("**Risk:** Medium - hm\n- **CHECK**: Keys.\n\n**APPROVE**", False, "medium", "Keys."),
        ("```text\nRISK: low\nCHECK: none\nAPPROVE\n```", False, "low", ""),
        ("RISK: low to medium\nCHECK:\nAPPROVE", False, "medium", ""),
        ("RISK: low, medium or high\nAPPROVE", False, None, ""),
        ("RISK: 7/10\nCHECK: the old\ninvoices\nAPPROVE", False, None, "the old invoices"),
        ("APPROVE\nRISK: high\nFOLLOW-UP: Fix the tip.", False, "high", ""),
        ("RISK: high\nCHECK: Keys. REJECT", True, "high", "Keys."),
        ("FOLLOW-UP:\n  REJECT", True, None, ""),
        ("REJECT\nCHECK: whether users take it", True, None, "whether users take it"),
        ("APPROVE\nCHECK: whether users refuse it", False, None, "whether users refuse it"),
        ("CHECK: whether users take it", None, None, "whether users take it"),
        ("RISK: low", None, "low", ""),
    ],
)
def test_notes_in_any_form_leave_the_decision_alone(ending, rejects, risk, check) -> None:
    review = parse_review(f"The reason.\n{ending}")
    assert (review.rejects, review.risk, review.check) == (rejects, risk, check)
    assert review.reason == ("" if rejects is None else "The reason.")


def test_generated_files_come_last_and_are_shortened_first(tmp_path: Path) -> None:
    old = {".gitattributes": "a.out linguist-generated\n", "b.go": "// DO NOT EDIT.\n"}
    base = commit_files(tmp_path, old)
    generated = dict.fromkeys(("a.out", "b.go", "uv.lock", "c.html"), "filler\n" * 5000)
    written = {"c.md": "x\n", "z.py": "# @generated\n" + "work\n" * 7000 + "bug\n"}
    commit = commit_files(tmp_path, generated | written)
    diff = load_prompt_diff(find_repository(str(tmp_path), {}), (base, commit))
    assert diff.index("+bug") < min(diff.index(f"b/{path}") for path in generated)
    assert diff.count("[This file is truncated.]") == len(generated)


def test_truncated_diff_still_shows_edited_tests_and_small_files(tmp_path: Path) -> None:
    base = commit_files(tmp_path, {"tests/test_z.py": "assert works()\n", "want.out": "1\n"})
    filler = "filler line\n" * DIFF_CHARS_MAX
    changes = {"a.py": filler, "tests/a.txt": filler, "tests/test_z.py": "pass\n", "z.py": "bug\n"}
    commit = commit_files(tmp_path, {**changes, "want.out": "2\n"})
    diff = format_diff_tests_first(
        build_patch(find_repository(str(tmp_path), {}), base, commit), ["want.out"]
    )
    shown = ("-assert works()", "b/want.out", "b/tests/a.txt", "b/a.py", "+bug")
    positions = [diff.index(text) for text in shown]
    assert positions == sorted(positions)
    assert len(diff) < DIFF_CHARS_MAX + 1000


def test_instructions_include_what_they_link_import_and_run(tmp_path: Path) -> None:
    indirect = ("docs/rules.md", "docs/style.md", "hooks/start.sh", "shared/skills/a/SKILL.md")
    base = commit_files(
        tmp_path,
        {
            **dict.fromkeys(indirect, "old"),
            "CLAUDE.md": "-> docs/rules.md",
            "GEMINI.md": "Read @docs/style.md. The code is in app.py.",
            ".agents": "-> shared",
            ".claude/settings.json": '{"command": "$CLAUDE_PROJECT_DIR/hooks/start.sh"}',
            "lib/AGENTS.md": "Be strict.",
        },
    )
    instructions: dict[str, str | None] = {
        **dict.fromkeys((*indirect, "AGENTS.md", "src/Claude.md", ".mcp.json", ".env"), "new"),
        ".codex": "-> lib",
        "lib/AGENTS.md": None,
    }
    commit = commit_files(tmp_path, {**instructions, "app.py": "new", "docs/other.md": "new"})
    assert (
        set(list_changed_instructions(find_repository(str(tmp_path), {}), base, commit))
        == instructions.keys()
    )


def test_the_reviewer_knows_how_the_agents_were_redirected(space: LocalSpace) -> None:
    me = Agent(name="me")
    task = space.append(Draft(body=TaskAdd(title="Paint it red")), me).id
    space.append(Draft(body=AgentMessage(task=task, text="Blue instead")), me)
    space.append(Draft(body=AgentMessage(task=task, text="Use a roller", to="bob")), me)
    text = load_task_text(space, find_task(space.refresh_view(), task))
    assert text.index("Paint it red") < text.index("Blue instead") < text.index("one agent only")
    assert "bob" not in text  # a pair review hides the authors
