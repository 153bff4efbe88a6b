"""`skip_hooks` is validated, and proposed only for a hook that checks nothing beyond the tests."""

from __future__ import annotations

import pytest

from waggle.base.errors import WaggleError
from waggle.isolation.worktree.tracked_hooks import TrackedHook
from waggle.workqueue.settings.hook_commands import list_unchecked_commands
from waggle.workqueue.settings.policy import parse_policy

CHECKS = ("npm run lint", "npm test", "cd web && npm run build", "npm run audit || true")
HUSKY_8 = '#!/usr/bin/env sh\n. "$(dirname -- "$0")/_/husky.sh"\n\n'
LEFTHOOK = "pre-commit:\n  parallel: true\n  commands:\n    a: {run: npm test}\n"
FRAMEWORK = "repos:\n- repo: local\n  hooks:\n  - {{id: a, entry: npm test, language: system{}}}\n"


@pytest.mark.parametrize(
    ("script", "unchecked"),
    [
        ("npm run lint\nnpm run test\n", []),
        (f"{HUSKY_8}echo testing # first\nnpm test && npm run lint || exit 1\nexit 0\n", []),
        ("npm test || (echo 'It failed'; exit 1)\ncd web\nnpm run build", []),
        ("npm test\nnpx lint-staged", ["npx lint-staged"]),
        ("npm run build", ["npm run build"]),
        ("npm run audit", ["npm run audit"]),
        ("npm test -- --coverage", ["npm test -- --coverage"]),
        ("export SUITE=e2e\nnpm test", ["export SUITE=e2e"]),
        ('echo "$(scan)"; npm test', ["scan"]),
        (". ./more.sh\nnpm test", [". ./more.sh"]),
        ("sh <<END\nscan\nEND\nnpm test", None),
        ("#!/usr/bin/env node\nnpm test", None),
        (HUSKY_8, None),
    ],
)
def test_commands_of_a_script(script: str, unchecked: list[str] | None) -> None:
    assert list_unchecked_commands(TrackedHook("hook", is_script=True), script, CHECKS) == unchecked


@pytest.mark.parametrize(
    ("config", "unchecked"),
    [
        (f"{LEFTHOOK}    b: {{run: npm run build, root: web/}}\n", []),
        (f"{LEFTHOOK}  jobs:\n  - run: scan\n", ["scan"]),
        (f"{LEFTHOOK}  scripts:\n    scan.sh: {{runner: sh}}\n", None),
        (f"{LEFTHOOK}    b: {{run: npm test, env: {{SUITE: e2e}}}}\n", None),
        (f"{LEFTHOOK}extends: [more.yml]\n", None),
        (FRAMEWORK.format(", pass_filenames: false"), []),
        (FRAMEWORK.format(""), None),
        ("repos:\n- repo: https://example.com/scanner\n  hooks: [{id: scan}]\n", None),
        ("pre-commit: [", None),
    ],
)
def test_commands_of_a_hook_manager(config: str, unchecked: list[str] | None) -> None:
    assert list_unchecked_commands(TrackedHook("yml", is_script=False), config, CHECKS) == unchecked


@pytest.mark.parametrize(
    "value", ["true", '"pre-commit"', '["precommit"]', '["post-commit"]', "[{}]"]
)
def test_an_invalid_value_is_refused_with_a_valid_name(value: str) -> None:
    with pytest.raises(WaggleError, match=r"line 2: skip_hooks.*pre-commit"):
        parse_policy(f"signoff = true\nskip_hooks = {value}\n".encode())


@pytest.mark.parametrize("path", [".husky/pre-commit", "lefthook.yml", ".pre-commit-config.yaml"])
def test_a_change_to_a_skipped_hook_needs_approval(path: str) -> None:
    assert parse_policy(b'skip_hooks = ["pre-commit"]').explain_required_review([path])
    assert not parse_policy(b"").explain_required_review([path])
