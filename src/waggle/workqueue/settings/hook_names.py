"""The names that `skip_hooks` can list, and the files that they stand for. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from waggle.base.git.hook_config import HOOK_NAMES, PRE_PUSH
from waggle.base.utils.text import sanitize_line

_NAMES = (*HOOK_NAMES, PRE_PUSH)
_MANAGER_GLOBS = (".pre-commit-config.yaml", "lefthook.y*ml", ".lefthook.yml")


def explain_invalid_names(value: object) -> str:
    """Return why `value` cannot be the value of `skip_hooks`, or "" if it can."""
    if not isinstance(value, list):
        return 'skip_hooks must be a list of hooks, as in skip_hooks = ["pre-commit"]'
    for name in value:
        if name not in _NAMES:
            return (
                f"skip_hooks: {sanitize_line(repr(name), 80)} is not the name of a hook that "
                f"waggle runs; it runs only {', '.join(_NAMES)}"
            )
    return ""


def list_hook_globs(names: Sequence[str]) -> list[str]:
    """Return globs of the files that usually define the hooks `names`, on any device."""
    if not names:
        return []
    return [*(f"**/{name}" for name in names), *_MANAGER_GLOBS]
