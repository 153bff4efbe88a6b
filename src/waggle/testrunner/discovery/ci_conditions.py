"""Explain why CI may not require a job or step of every change on this system. Pure.

Each function returns the reason, or "" if it found none. No expression is evaluated.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any

from waggle.base.utils.parsing import get_nested, get_table

VALUES_MAX = 256
"""Maximum number of labels, and of values of a matrix, that are read. GitHub allows no more."""
LABEL_CHARS_MAX = 300
OPTIONAL = "it has a condition, such as `if:`, so CI may not require it of every change"
_OTHER_SYSTEM = "CI runs it only on Windows or macOS"
_UNCONDITIONAL = re.compile(r"(?:[${} |]|always\(\)|! ?cancelled\(\)|success\(\))*")
_FALSE = re.compile(r"(?i)false|no|off|\$\{\{ *false *\}\}")
_OTHER_SYSTEM_LABEL = re.compile(r"(?i)windows|macos|(?<![a-z])win(?![a-z])")
_LINUX_LABEL = re.compile(r"(?i)linux|ubuntu")
_MATRIX_VALUE = re.compile(r"\bmatrix\.([\w.-]+)")


def _explain_settings(table: Mapping[str, Any]) -> str:
    """Check the settings that jobs, steps and GitLab's rules have in common, except for `if`."""
    when = table.get("when", "on_success")
    if when == "manual":
        return "CI may run it only when a person starts it"
    for key in ("continue-on-error", "allow_failure"):
        if not _matches(_FALSE, table.get(key, "false")):
            return "CI may ignore its failure"
    if when not in ("on_success", "always") or table.keys() & {"environment", "only"}:
        return OPTIONAL
    return ""


def explain_workflow_step(step: Mapping[str, Any]) -> str:
    """Check a step of GitHub Actions, or the settings that a job shares with one."""
    if not _matches(_UNCONDITIONAL, step.get("if", "")):
        return OPTIONAL
    return _explain_settings(step)


def explain_workflow_job(job: Mapping[str, Any]) -> str:
    """Check a job of GitHub Actions. One that runs on Linux among other systems is required."""
    labels = _join_labels(job.get("runs-on"))
    reference = _MATRIX_VALUE.search(labels)
    values = _list_matrix_values(job, reference[1].split(".")) if reference else []
    if all(_is_other_system(f"{labels} {_join_labels(value)}") for value in values or [""]):
        return _OTHER_SYSTEM
    return explain_workflow_step(job)


def explain_gitlab_job(job: Mapping[str, Any], rules: Sequence[Mapping[str, Any]]) -> str:
    """Check a job of GitLab CI with its `rules`, of which an unread one is empty."""
    if _is_other_system(_join_labels(job.get("tags"))):
        return _OTHER_SYSTEM
    if not all(rules):
        return "waggle cannot read its `rules`, which may make it manual"
    # A rule that applies overrides the job's settings, and any of them may be the one for a change.
    variants = [{**job, **rule} for rule in rules if rule.get("when") != "never"]
    if rules and not variants:
        return OPTIONAL
    return next(filter(None, map(_explain_settings, variants or [dict(job)])), "")


def _matches(pattern: re.Pattern[str], value: object) -> bool:
    return isinstance(value, str) and pattern.fullmatch(value) is not None


def _is_other_system(labels: str) -> bool:
    return bool(_OTHER_SYSTEM_LABEL.search(labels)) and not _LINUX_LABEL.search(labels)


def _join_labels(runner: object) -> str:
    """Return the labels of a runner, which is one label, a list, or a group with labels."""
    table = get_table(runner)
    labels = [table.get("group"), *_list_values(table.get("labels", runner))]
    return " ".join(label[:LABEL_CHARS_MAX] for label in labels if isinstance(label, str))


def _list_values(value: object) -> list[Any]:
    return value[:VALUES_MAX] if isinstance(value, list) else [value]


def _list_matrix_values(job: Mapping[str, Any], keys: Sequence[str]) -> list[object]:
    """Return the values that `keys` lead to in the combinations of the job's matrix."""
    matrix = get_table(job, "strategy", "matrix")
    rows = [{keys[0]: value} for value in _list_values(matrix.get(keys[0]))]
    rows += _list_values(matrix.get("include"))
    return list(filter(None, (get_nested(row, *keys) for row in rows)))
