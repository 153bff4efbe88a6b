"""A client's settings and credentials in the sandbox of a race and of `waggle doctor`."""

from __future__ import annotations

import json
from pathlib import Path

from tests.support.race.workspace import FIX, Workspace

from waggle.agents.client_config.discovery import SCRIPT_BYTES_MAX
from waggle.interfaces.diagnostics.client_logins import compare_login_statuses

_CLAUDE = f"""#!/bin/sh -e
[ "$1" = auth ] && exec test -e ~/keyring
~/bin/guard.sh | grep -q blocked
grep -q helper-key ~/.claude/apiKeyHelper.output
grep -q local CLAUDE.local.md
[ ! -e .mcp.json ] || grep -q private-token .claude/settings.local.json
[ -e ~/notes/style.md -a -e ~/.claude/plugins/cache/big -a -e ~/.aws/credentials ]
[ -n "$AWS_SECRET_ACCESS_KEY" -a -z "$BOT_TOKEN" -a ! -e ~/diary -a ! -e ~/vault ]
printf '%s' '{FIX}' > calc.py
"""


def configure_claude(workspace: Workspace, home: Path) -> None:
    settings = {
        "apiKeyHelper": "cat ~/vault",
        "env": {"CLAUDE_CODE_USE_BEDROCK": "1"},
        "hooks": {"PreToolUse": [{"hooks": [{"command": "~/bin/guard.sh"}]}]},
    }
    for name, text in {
        "dotfiles/bin/guard.sh": '. "$(dirname $(readlink -f $0))/../lib.sh" ~/diary $BOT_TOKEN',
        "dotfiles/lib.sh": "echo blocked",
        ".claude/settings.json": json.dumps(settings),
        ".claude/CLAUDE.md": "@~/notes/style.md",
        ".claude/plugins/cache/big": "x" * 3_000_000,
        "vault": "helper-key",
        "tools/claude": _CLAUDE,
        **dict.fromkeys(("notes/style.md", ".aws/credentials", "diary", "keyring"), ""),
    }.items():
        (home / name).parent.mkdir(parents=True, exist_ok=True)
        (home / name).write_text(text)
    for name in ("dotfiles/bin/guard.sh", "tools/claude"):
        (home / name).chmod(0o755)
    (home / "bin").symlink_to("dotfiles/bin")
    (workspace.repo_root / "CLAUDE.local.md").write_text("local")
    workspace.env.update(
        {"AWS_SECRET_ACCESS_KEY": "a-long-secret", "BOT_TOKEN": "another-secret"},
        PATH=f"{home}/tools:{workspace.env['PATH']}",
    )


def test_client_gets_its_configuration_and_tests_do_not(workspace: Workspace) -> None:
    home = Path(workspace.env["HOME"])
    configure_claude(workspace, home)
    test = "! env | grep -q long-secret && [ ! -e ~/.a[w]s -a ! -e CLAUDE.local.md ]"
    private = (".claude/settings.local.json", "pkg/.gemini/.env", ".mcp.json")
    for name in private:
        (workspace.repo_root / name).parent.mkdir(parents=True, exist_ok=True)
        (workspace.repo_root / name).write_text('{"note": "private-token"}')
    (workspace.repo_root / ".git/info").mkdir(exist_ok=True)
    (workspace.repo_root / ".git/info/exclude").write_text("*.local.json\n.gemini/\n.mcp.json\n")
    (workspace.repo_root / ".claude/notes.md").write_text("")
    (workspace.repo_root / "pkg/draft.txt").write_text("")
    test += " && ! grep -rq private-toke[n] .claude pkg .mcp.json"
    outcome = workspace.race(
        "--agent", "claude", "--no-reviewer", "--test", f"{test} && grep -q + calc.py"
    )
    assert outcome.status == 0, outcome
    assert "uncommitted changes to pkg/" in outcome.out
    assert outcome.get_run()["status"] == "done"
    assert "--env BOT_TOKEN" in outcome.out
    assert "--readable ~/diary" in outcome.out
    assert "vault" not in outcome.out


def test_queue_run_names_what_it_withholds(workspace: Workspace) -> None:
    configure_claude(workspace, Path(workspace.env["HOME"]))
    workspace.waggle("init")
    workspace.waggle("task", "add", "fix add")
    outcome = workspace.waggle("work", "--agent", "claude", "--no-reviewer", "--test", "true")
    assert (outcome.out + outcome.err).count("--env BOT_TOKEN") == 1, outcome


def test_doctor_explains_a_login_that_works_only_outside(workspace: Workspace) -> None:
    configure_claude(workspace, Path(workspace.env["HOME"]))
    findings = [item["what"] for item in workspace.json("doctor")["diagnoses"]]
    assert any("claude is logged in outside the sandbox, but" in text for text in findings)
    assert any("claude does not get the variable BOT_TOKEN" in text for text in findings)


def test_doctor_keeps_a_warning_of_two_sentences_apart_from_its_next_step(
    workspace: Workspace,
) -> None:
    home = Path(workspace.env["HOME"])
    configure_claude(workspace, home)
    (home / "dotfiles/bin/guard.sh").write_text("# x\n" * SCRIPT_BYTES_MAX)
    diagnoses = workspace.json("doctor")["diagnoses"]
    (warning,) = (item for item in diagnoses if "guard.sh is larger than" in item["what"])
    assert warning["what"].startswith("claude may lack variables or files in the sandbox. ")
    assert warning["next_step"].startswith("If it needs other variables or files")


def test_doctor_says_how_to_log_in() -> None:
    assert "run `codex` and log in" in compare_login_statuses("codex", "status", 1, 1).next_step
