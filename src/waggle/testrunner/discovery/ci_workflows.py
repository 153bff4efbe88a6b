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

from waggle.testrunner.ecosystems.project_files import Project
from waggle.testrunner.ecosystems.servers import is_address_variable
from waggle.utils.parsing import get_nested, get_table, parse_yaml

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
    services: dict[str, dict[str, Any]] = {}
    """The containers that CI starts for it, in the form of a compose file's services."""
    variables: dict[str, str] = {}
    is_unreadable: bool = False


def read_jobs(project: Project) -> Iterator[CiJob]:
    """Yield the jobs whose failure would reject a change."""
    for file in find_files(project, (*_WORKFLOW_GLOBS, _GITLAB_FILE)):
        document = read_yaml(project, file)
        if document is None:
            yield CiJob(file=file, is_unreadable=True)
        elif file == _GITLAB_FILE:
            yield from _list_gitlab_jobs(project, document)
        elif _runs_for_changes(document.get("on")):
            yield from _list_workflow_jobs(file, document)


def find_files(project: Project, patterns: Iterable[str]) -> list[str]:
    """Return the files in `project` that match the glob `patterns`."""
    inside = (item for item in patterns if item.isprintable() and ".." not in item)
    files = {name for item in inside for name in glob.glob(item, root_dir=project.root)}
    return sorted(files)[:FILES_MAX]


def read_yaml(project: Project, file: str) -> dict[str, Any] | None:
    """Return the last document in `file`, or None if it is too large or malformed."""
    try:
        return parse_yaml(project.read_text(file))
    except ValueError:  # the caller names the file
        return None


def as_list(value: object) -> list[Any]:
    """Return the first items of a list. Any other value counts as its only item."""
    return value[:ITEMS_MAX] if isinstance(value, list) else [value] if value else []


def get_text(table: object, *keys: str) -> str:
    """Return the string at `keys` in nested mappings, or ""."""
    value = get_nested(table, *keys)
    return value if isinstance(value, str) else ""


def _merge_variables(*tables: object) -> dict[str, str]:
    items = (item for table in tables for item in islice(get_table(table).items(), ITEMS_MAX))
    return {name: value for name, value in items if isinstance(value, str)}


def _format_variables(*tables: object, has_services: bool) -> str:
    """Return the assignments, except those that would override the `env` of a run's services."""
    return "".join(
        f"{name}={shlex.quote(value)} "
        for name, value in _merge_variables(*tables).items()
        if not (has_services and is_address_variable(name, value))
        and re.fullmatch(r"(?!CI=|\w*COLOR)\w+=[^$\n]*", f"{name}={value}")
    )


def _runs_for_changes(trigger: object) -> bool:
    events = {name for name in get_table(trigger) or as_list(trigger) if isinstance(name, str)}
    if get_table(trigger, "push").keys() == {"tags"}:
        events.remove("push")
    return bool(events & _CHANGE_EVENTS)


def _list_workflow_jobs(file: str, workflow: dict[str, Any]) -> Iterator[CiJob]:
    for name, job in islice(get_table(workflow, "jobs").items(), ITEMS_MAX):
        is_optional = get_text(job, "continue-on-error") == "true"
        if is_optional or re.match("windows|macos", get_text(job, "runs-on")):
            continue
        defaults = (
            get_text(item, "defaults", "run", "working-directory") for item in (job, workflow)
        )
        directory = next(filter(None, defaults), "")
        declared = get_nested(job, "services")
        services = {
            key: {
                "image": table if isinstance(table, str) else get_text(table, "image"),
                "environment": get_nested(table, "env"),
                "ports": get_nested(table, "ports"),
            }
            for key, table in islice((get_table(declared) or {"": declared}).items(), ITEMS_MAX)
            if table
        }
        envs = (
            get_nested(item, "env") for item in (workflow, job, *as_list(get_nested(job, "steps")))
        )
        steps = (
            CiStep(
                name=get_text(step, "name"),
                script=get_text(step, "run"),
                action=get_text(step, "uses").partition("@")[0],
                directory=get_text(step, "working-directory")
                or get_text(step, "with", "working-directory")
                or directory,
                variables=_format_variables(
                    get_nested(job, "env"), get_nested(step, "env"), has_services=bool(services)
                ),
            )
            for step in as_list(get_nested(job, "steps")) or [job]  # it may call a workflow
            if get_text(step, "continue-on-error") != "true"
        )
        yield CiJob(
            file=file,
            name=name,
            steps=tuple(steps),
            services=services,
            variables=_merge_variables(*envs) if services else {},
        )


def _list_gitlab_jobs(project: Project, document: dict[str, Any]) -> Iterator[CiJob]:
    includes = as_list(document.get("include"))
    patterns = (item if isinstance(item, str) else get_text(item, "local") for item in includes)
    for file in find_files(project, (item.lstrip("/") for item in patterns)):
        included = read_yaml(project, file)
        yield from [CiJob(file=file, is_unreadable=True)] if included is None else ()
        document = (included or {}) | document
    defaults = {key: document.get(key) for key in ("before_script", "services")} | get_table(
        document.get("default")
    )
    for name, table in islice(document.items(), ITEMS_MAX):
        job = defaults | resolve_inheritance(document, table)
        is_optional = job.get("allow_failure") == "true" or job.get("when") == "manual"
        if name.startswith(".") or "script" not in job or is_optional or "environment" in job:
            continue
        items = [*as_list(job["before_script"]), *as_list(job["script"])]
        lines = (line for item in items for line in as_list(item) if isinstance(line, str))
        variables = _merge_variables(document.get("variables"), job.get("variables"))
        services = {
            image: {
                "image": image,
                "environment": variables | _merge_variables(get_nested(item, "variables")),
            }
            for item in as_list(job["services"])
            for image in [item if isinstance(item, str) else get_text(item, "name")]
        }
        step = CiStep(
            name=name,
            script="\n".join(islice(lines, ITEMS_MAX)),
            variables=_format_variables(job.get("variables"), has_services=bool(services)),
        )
        yield CiJob(
            file=_GITLAB_FILE, name=name, steps=(step,), services=services, variables=variables
        )


def resolve_inheritance(document: dict[str, Any], table: object) -> dict[str, Any]:
    """Return a table with what it inherits through GitLab's `extends` and YAML's merge key."""
    job: dict[str, Any] = {}
    tables = [get_table(table)]
    for current in islice(tables, EXTENDS_MAX):  # the list grows during the loop
        job = current | job
        names = (name for name in as_list(current.get("extends")) if isinstance(name, str))
        parents = [*as_list(current.get("<<")), *reversed(list(map(document.get, names)))]
        tables += map(get_table, parents)
    return job
