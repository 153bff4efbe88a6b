"""`skip_hooks` covers a hook as the target tracks it, and never a person's own."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.support.git.configured_hooks import NEEDS_NEW_GIT, configure_hook
from tests.support.queue.hook_project import MESSAGE, Project

from waggle.base.git.locate import find_repository
from waggle.workqueue.landing.commit_hooks import HookOutcome, HookScope
from waggle.workqueue.landing.landing import announce_startup_files

SKIP = {".waggle.toml": 'skip_hooks = ["pre-commit"]\n'}
CHANGE: dict[str, str | None] = {"b.txt": "b\n"}
SKIPPED = HookOutcome(message=MESSAGE, skipped=("pre-commit",))
FRAMEWORK_SHIM = """\
INSTALL_PYTHON=/bin/false
ARGS=(hook-impl --config=.pre-commit-config.yaml --hook-type=pre-commit)
HERE="$(cd "$(dirname "$0")" && pwd)"
ARGS+=(--hook-dir "$HERE" -- "$@")
if [ -x "$INSTALL_PYTHON" ]; then
    exec "$INSTALL_PYTHON" -mpre_commit "${ARGS[@]}"
elif command -v pre-commit > /dev/null; then
    exec pre-commit "${ARGS[@]}"
else
    echo 'missing' 1>&2
    exit 1
fi"""
LEFTHOOK_SHIM = 'call_lefthook()\n{\n  false\n}\n\ncall_lefthook run "pre-commit" "$@"'
LOAD_NVM = """\
export NVM_DIR="$HOME/.nvm"
[ -s "$NVM_DIR/nvm.sh" ] && \\. "$NVM_DIR/nvm.sh"  # This loads nvm
export PATH=/opt/homebrew/bin:$PATH
"""
SCANNER = (
    '[ "${0##*/}" = pre-commit ] && git diff --cached | grep -q KEY && echo found a key && exit 1'
)
LAYOUTS = {  # the tracked file, core.hooksPath, and the file that is generated there
    "husky 8": (".husky/pre-commit", ".husky", ""),
    "husky 9": (".husky/pre-commit", ".husky/_", '. "$(dirname "$0")/h"'),
    "framework": (".pre-commit-config.yaml", ".git/hooks", FRAMEWORK_SHIM),
    "lefthook": ("lefthook.yml", ".git/hooks", LEFTHOOK_SHIM),
}


@pytest.fixture
def project(tmp_path: Path) -> Project:
    project = Project(tmp_path, as_root=True)
    project.sandboxed = False
    return project


def install(project: Project, layout: str, script: str = "false", addition: str = "") -> None:
    """Give the target a hook that refuses everything, and the setting that skips it."""
    tracked, directory, shim = LAYOUTS[layout]
    project.add_hook(tracked, script)
    project.commit_unchecked(SKIP)
    project.scope = HookScope(target=project.base)
    project.git("config", "core.hooksPath", directory)
    if shim:
        project.add_hook(f"{directory}/pre-commit", f"{addition}\n{shim}")
        project.write({f"{directory}/h": "false"})


def has_run(outcome: HookOutcome) -> bool:
    return bool(outcome.rejection or outcome.blocker)


@pytest.mark.parametrize("layout", LAYOUTS)
def test_a_tracked_hook_is_skipped_unless_the_change_edits_it(
    project: Project, layout: str
) -> None:
    install(project, layout)
    assert project.try_change(CHANGE) == SKIPPED
    assert has_run(project.try_change({LAYOUTS[layout][0]: "true\n"}))


@pytest.mark.parametrize("layout", ["husky 9", "framework", "lefthook"])
def test_a_generated_hook_with_an_addition_is_personal(project: Project, layout: str) -> None:
    install(project, layout, addition="echo my scanner; exit 1")
    assert "my scanner" in project.try_change(CHANGE).rejection


@pytest.mark.parametrize(
    ("layout", "script", "personal", "is_skipped"),
    [
        ("husky 8", "false", ".husky/pre-commit.d/scan", False),
        ("husky 9", "false", ".husky/pre-commit.local", False),
        ("husky 9", "false", ".git/hooks/pre-commit", True),  # a leftover that nothing starts
        ("husky 8", ".git/hooks/pre-commit", ".git/hooks/pre-commit", False),
        ("framework", "", ".git/hooks/pre-commit.legacy", False),
        ("lefthook", "", "lefthook-local.yml", False),
        ("lefthook", "", ".git/hooks/pre-commit", False),
    ],
)
def test_a_hook_that_may_start_a_personal_one_runs(
    project: Project, layout: str, script: str, personal: str, *, is_skipped: bool
) -> None:
    install(project, layout, script)
    project.add_hook(personal, "false")
    assert has_run(project.try_change(CHANGE)) != is_skipped


def test_only_the_target_decides_what_is_skipped(project: Project) -> None:
    install(project, "husky 8")
    project.commit_unchecked({".waggle.toml": ""})
    project.scope = HookScope(target=project.base)
    assert project.try_change({**SKIP}).rejection
    project.commit_unchecked(SKIP)  # another candidate, on which this one builds
    assert project.try_change(CHANGE).rejection


def test_the_other_hooks_still_run(project: Project) -> None:
    install(project, "husky 8")
    project.add_hook(".husky/commit-msg", 'grep -q ^feat "$1"')
    assert project.try_change(CHANGE) == SKIPPED
    assert "commit-msg" in project.try_change(CHANGE, "add b\n").rejection


@pytest.mark.parametrize("layout", [pytest.param("husky 9", marks=NEEDS_NEW_GIT)])
def test_a_configured_scanner_runs_beside_a_skipped_hook(project: Project, layout: str) -> None:
    install(project, layout)
    configure_hook(project.repo_root, "scan", "git diff --cached --check", "pre-commit")
    assert project.try_change(CHANGE) == SKIPPED
    assert "trailing whitespace" in project.try_change({"b.txt": "b \n"}).rejection


@pytest.mark.parametrize(
    ("layout", "loader", "path", "is_skipped"),
    [
        ("husky 9", "h", ".config/husky/init.sh", True),
        ("husky 9", "h", ".config/husky/init.sh", False),
        ("husky 8", "husky.sh", ".huskyrc", True),
    ],
)
def test_a_scanner_in_a_startup_file_runs_and_is_announced(
    project: Project, layout: str, loader: str, path: str, *, is_skipped: bool
) -> None:
    install(project, layout)
    project.sandboxed = True
    project.scope = project.scope if is_skipped else HookScope()
    project.write({f".husky/_/{loader}": f"[ ! -f ~/{path} ] || . ~/{path}"})

    def start_with(script: str) -> str:
        project.write({str(project.home / path): script})
        warnings: list[str] = []
        repository = find_repository(str(project.repo_root), {})
        announce_startup_files(repository, project.env, warnings.append)
        return "".join(warnings)

    assert not start_with(LOAD_NVM)
    assert path in start_with(". ~/only-outside-the-sandbox.sh")
    assert not has_run(project.try_change({"b.txt": "KEY\n"}))
    assert path in start_with(SCANNER)
    assert "found a key" in project.try_change({"b.txt": "KEY\n"}).rejection
    assert not has_run(project.try_change(CHANGE))
