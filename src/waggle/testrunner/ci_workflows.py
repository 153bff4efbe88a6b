"""Read the jobs that GitHub Actions, Gitea, Forgejo and GitLab CI run for a proposed change.

The files are untrusted. Nothing in them is evaluated, and a malformed part counts as empty.
"""

from __future__ import annotations

import glob
import re
import shlex
from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Any

from msgspec import Struct

from waggle.testrunner.ecosystems.project_files import Project, get_nested
from waggle.utils.parsing import parse_yaml

FILES_MAX = 50
ITEMS_MAX = 200
"""Maximum number of jobs in a file, and of steps in a job. An alias can repeat a list cheaply."""
EXTENDS_MAX = 11
"""GitLab's limit on jobs that extend one another."""
_WORKFLOW_GLOBS = [f".{forge}/workflows/*.y*ml" for forge in ("github", "gitea", "forgejo")]
_GITLAB_FILE = ".gitlab-ci.yml"
_CHANGE_EVENTS = frozenset(("push", "pull_request", "merge_group", "workflow_call"))


class CiStep(Struct, frozen=True, kw_only=True):
    """A shell script or an action."""

    name: str = ""
    script: str = ""
    action: str = ""
    directory: str = ""
    variables: str = ""
    """The assignments to put before a command, as far as their values are literal."""


class CiJob(Struct, frozen=True, kw_only=True):
    """Steps that run one after another. An unreadable file counts as one job without steps."""

    file: str
    name: str = ""
    steps: tuple[CiStep, ...] = ()
    has_services: bool = False
    is_unreadable: bool = False


def read_jobs(project: Project) -> Iterator[CiJob]:
    """Yield the jobs whose failure would reject a change."""
    for file in _find_files(project, (*_WORKFLOW_GLOBS, _GITLAB_FILE)):
        document = _read_yaml(project, file)
        if document is None:
            yield CiJob(file=file, is_unreadable=True)
        elif file == _GITLAB_FILE:
            yield from _list_gitlab_jobs(project, document)
        elif _runs_for_changes(document.get("on")):
            yield from _list_workflow_jobs(file, document)


def _find_files(project: Project, patterns: Iterable[str]) -> list[str]:
    inside = (item for item in patterns if item.isprintable() and ".." not in item)
    files = {name for item in inside for name in glob.glob(item, root_dir=project.root)}
    return sorted(files)[:FILES_MAX]


def _read_yaml(project: Project, file: str) -> dict[str, Any] | None:
    try:
        return parse_yaml(project.read_text(file))
    except ValueError:  # the caller names the file
        return None


def _as_dict(value: object) -> dict[str, Any]:
    return value if isinstance(value, dict) else {}


def _as_list(value: object) -> list[Any]:
    return value[:ITEMS_MAX] if isinstance(value, list) else [value] if value else []


def _get_text(table: object, *keys: str) -> str:
    value = get_nested(table, *keys)
    return value if isinstance(value, str) else ""


def _format_variables(*tables: object) -> str:
    merged = {name: value for table in tables for name, value in _as_dict(table).items()}
    return "".join(
        f"{name}={shlex.quote(value)} "
        for name, value in islice(merged.items(), ITEMS_MAX)
        if isinstance(value, str)
        and re.fullmatch(r"(?!CI=|\w*COLOR)\w+=[^$\n]*", f"{name}={value}")
    )


def _runs_for_changes(trigger: object) -> bool:
    events = {name for name in _as_dict(trigger) or _as_list(trigger) if isinstance(name, str)}
    if _as_dict(get_nested(trigger, "push")).keys() == {"tags"}:
        events.remove("push")
    return bool(events & _CHANGE_EVENTS)


def _list_workflow_jobs(file: str, workflow: dict[str, Any]) -> Iterator[CiJob]:
    for name, job in islice(_as_dict(workflow.get("jobs")).items(), ITEMS_MAX):
        is_optional = _get_text(job, "continue-on-error") == "true"
        if is_optional or re.match("windows|macos", _get_text(job, "runs-on")):
            continue
        defaults = (
            _get_text(item, "defaults", "run", "working-directory") for item in (job, workflow)
        )
        directory = next(filter(None, defaults), "")
        steps = (
            CiStep(
                name=_get_text(step, "name"),
                script=_get_text(step, "run"),
                action=_get_text(step, "uses").partition("@")[0],
                directory=_get_text(step, "working-directory")
                or _get_text(step, "with", "working-directory")
                or directory,
                variables=_format_variables(get_nested(job, "env"), get_nested(step, "env")),
            )
            for step in _as_list(get_nested(job, "steps")) or [job]  # it may call a workflow
            if _get_text(step, "continue-on-error") != "true"
        )
        yield CiJob(
            file=file, name=name, steps=tuple(steps), has_services="services" in _as_dict(job)
        )


def _list_gitlab_jobs(project: Project, document: dict[str, Any]) -> Iterator[CiJob]:
    includes = _as_list(document.get("include"))
    patterns = (item if isinstance(item, str) else _get_text(item, "local") for item in includes)
    for file in _find_files(project, (item.lstrip("/") for item in patterns)):
        included = _read_yaml(project, file)
        yield from [CiJob(file=file, is_unreadable=True)] if included is None else ()
        document = (included or {}) | document
    defaults = {"before_script": document.get("before_script"), **_as_dict(document.get("default"))}
    for name, table in islice(document.items(), ITEMS_MAX):
        job = defaults | _resolve_gitlab_job(document, table)
        is_optional = job.get("allow_failure") == "true" or job.get("when") == "manual"
        if name.startswith(".") or "script" not in job or is_optional or "environment" in job:
            continue
        items = [*_as_list(job["before_script"]), *_as_list(job["script"])]
        lines = (line for item in items for line in _as_list(item) if isinstance(line, str))
        step = CiStep(
            name=name,
            script="\n".join(islice(lines, ITEMS_MAX)),
            variables=_format_variables(job.get("variables")),
        )
        yield CiJob(file=_GITLAB_FILE, name=name, steps=(step,), has_services="services" in job)


def _resolve_gitlab_job(document: dict[str, Any], table: object) -> dict[str, Any]:
    """Return a job with what it inherits through `extends` and YAML's merge key."""
    job: dict[str, Any] = {}
    tables = [_as_dict(table)]
    for current in islice(tables, EXTENDS_MAX):  # the list grows during the loop
        job = current | job
        names = (name for name in _as_list(current.get("extends")) if isinstance(name, str))
        parents = [*_as_list(current.get("<<")), *reversed(list(map(document.get, names)))]
        tables += map(_as_dict, parents)
    return job
