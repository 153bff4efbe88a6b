"""List every step that a project's CI may run for a change.

GitHub Actions, Gitea, Forgejo and GitLab CI are parsed. The files are untrusted, and nothing in
them is evaluated. Whatever is not understood becomes an `unread` step, so nothing is dropped.
"""

from __future__ import annotations

import re
import zlib
from collections.abc import Iterable, Iterator
from typing import Any

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.utils.parsing import get_nested, get_table, parse_yaml
from waggle.testrunner.discovery import ci_conditions
from waggle.testrunner.ecosystems.project_files import Project

FILES_MAX = 100
"""Maximum number of workflows, and of included files, that are parsed."""
ITEMS_MAX = 500
"""Maximum length of a list or mapping. An alias can repeat one cheaply."""
EXPANDED_CHARS_MAX = 1_000_000
"""Maximum size of the steps of one workflow, with everything that they inherit."""
EXTENDS_MAX = 100
"""Maximum number of tables that one table inherits from."""
DEFAULT_SHELL = "bash -e"
_SHELLS = {"": DEFAULT_SHELL, "bash": "bash -eo pipefail", "sh": "sh -e"}
_WORKFLOW_GLOBS = [f".{forge}/workflows/*.y*ml" for forge in ("github", "gitea", "forgejo")]
_GITLAB_FILE = ".gitlab-ci.yml"
_PRE_COMMIT_FILE = ".pre-commit-config.yaml"
_OTHER_SYSTEMS = """
    .circleci/*.y*ml Jenkinsfile* */Jenkinsfile* .jenkins .travis.y*ml *azure-pipeline*
    */azure-pipeline* .azure*/**/*.y*ml .pipelines *buildkite .buildkite.y*ml buildkite.y*ml
    .woodpecker* .drone* .cirrus.* *appveyor.y*ml bitbucket-pipelines.y*ml .semaphore .teamcity
    .build.y*ml .builds *cloudbuild*.y*ml buildspec*.y*ml .zuul* zuul.* .tekton .taskcluster.y*ml
    .prow* .evergreen* bitrise.y*ml codemagic.y*ml codefresh.y*ml .harness bamboo-specs
    wercker.y*ml .scrutinizer.y*ml .styleci.y*ml .packit.y*ml .gitlab-ci.yaml .tangled/workflows
    jenkinsfile* *.[jJ]enkinsfile .codeclimate.y*ml .readthedocs.y*ml *codecov.y*ml netlify.toml
    .github/codecov.y*ml vercel.json .sonarcloud.properties .deepsource.toml .codacy.y*ml
"""
"""Globs of the files and directories of CI systems and hosted checks that are only named."""
_UNRELATED_EVENT = re.compile(
    r"schedule|workflow_dispatch|release|issues|discussion\w*|label|milestone|delete|fork|watch"
)
_GITLAB_SETTING = re.compile(
    r"\..*|default|include|stages|variables|workflow|image|services|cache|(?:before|after)_script"
)
_BARRIER_KEYS = ("wait", "wait-all", "cancel")
_UNKNOWN_VALUE = "${{ unknown }}"


class CiStep(Struct, frozen=True, kw_only=True):
    """A shell script, an action, or a part of the configuration that was not read."""

    name: str = ""
    script: str = ""
    action: str = ""
    shell: str = DEFAULT_SHELL
    directory: str = ""
    variables: dict[str, str] = {}
    inputs: dict[str, str] = {}
    """The `with` table of an action."""
    unread: str = ""
    """Why waggle cannot tell what the step does, or ""."""
    condition: str = ""
    """Why CI may not require it of every change on this system, or ""."""
    is_barrier: bool = False
    """Whether it only waits for steps in the background, or cancels them."""
    file_checksum: int = 0
    """For a job or file that was not read, the checksum of the file, which stands for its text."""


class CiJob(Struct, frozen=True, kw_only=True):
    """Steps that run one after another. A job without a name stands for its whole file."""

    file: str
    name: str = ""
    steps: tuple[CiStep, ...]
    services: dict[str, dict[str, Any]] = {}
    """The containers that CI starts for it, in the form of a compose file's services."""
    environment: str = ""
    """The environment to which CI says that it deploys."""


def read_jobs(project: Project) -> Iterator[CiJob]:
    """Yield all jobs, except those of workflows that are known not to run for a change."""
    for index, file in enumerate(find_files(project, (*_WORKFLOW_GLOBS, _GITLAB_FILE))):
        try:
            jobs = _read_pipeline(project, file, index)
        except ValueError as error:
            jobs = [_make_unread_job(file, "", str(error))]
        yield from _add_file_checksums(project, file, jobs)
    for file in find_files(project, _OTHER_SYSTEMS.split()):
        reason = "it configures a service whose checks waggle does not read"
        yield from _add_file_checksums(project, file, [_make_unread_job(file, "", reason)])
    if project.find_existing(_PRE_COMMIT_FILE):  # pre-commit.ci needs no other file
        yield CiJob(file=_PRE_COMMIT_FILE, steps=(CiStep(script="pre-commit run --all-files"),))


def _make_unread_job(file: str, name: str, reason: str) -> CiJob:
    return CiJob(file=file, name=name, steps=(CiStep(unread=reason),))


def _add_file_checksums(project: Project, file: str, jobs: list[CiJob]) -> Iterator[CiJob]:
    """Yield the `jobs` of `file`, with its checksum in those that have no text of their own."""
    checksum = zlib.crc32(project.read_text(file).replace("\r\n", "\n").encode())
    for job in jobs:
        step = job.steps[0]
        if len(job.steps) == 1 and step.unread and not step.script:
            yield replace(job, steps=(replace(step, file_checksum=checksum),))
        else:
            yield job


def _read_pipeline(project: Project, file: str, files_read: int) -> list[CiJob]:
    """Return the jobs in `file`, or raise ValueError."""
    document = _read_document(project, file, files_read)
    if file == _GITLAB_FILE:
        found = _list_gitlab_jobs(project, document)
    else:
        found = _list_workflow_jobs(file, document)
    jobs = []
    size = 0
    for job in found:
        for step in job.steps:
            size += len(repr(step))
            _require_at_most(size, EXPANDED_CHARS_MAX)
        jobs.append(job)
    return jobs


def _read_document(project: Project, file: str, files_read: int) -> dict[str, Any]:
    if files_read >= FILES_MAX:
        raise ValueError(f"waggle reads at most {FILES_MAX} files")
    # The parser drops tags, which would make a reference look like a list of commands.
    text = re.sub(r"!reference\s*\[[^][]*\]", "'!reference'", project.read_text(file))
    if document := parse_yaml(text):
        return document
    raise ValueError("waggle found no settings in it")


def _require_at_most(size: int, limit: int) -> None:
    if size > limit:
        raise ValueError("it exceeds waggle's limits on the size of a workflow")


def find_files(project: Project, patterns: Iterable[str]) -> list[str]:
    """Return the paths in `project` that match the glob `patterns`."""
    return sorted({path for item in patterns if ".." not in item for path in project.glob(item)})


def as_list(value: object) -> list[Any]:
    """Return a list, or any other value as its only item. Raise ValueError if it is too long."""
    if isinstance(value, list):
        _require_at_most(len(value), ITEMS_MAX)
        return value
    return [value] if value else []


def get_text(table: object, *keys: str) -> str:
    """Return the string at `keys` in nested mappings, or ""."""
    value = get_nested(table, *keys)
    return value if isinstance(value, str) else ""


def _merge_variables(*tables: object) -> dict[str, str]:
    """Return the variables in `tables`, of which a later one overrides an earlier one."""
    merged: dict[str, object] = {}
    for table in filter(None, tables):
        merged |= resolve_inheritance({}, table) or {"env": None}
    _require_at_most(len(merged), ITEMS_MAX)
    return {
        name: value if isinstance(value, str) else _UNKNOWN_VALUE for name, value in merged.items()
    }


def _may_gate_changes(trigger: object) -> bool:
    events = get_table(trigger) or as_list(trigger)
    for event in events:
        if event == "push" and get_table(trigger, event).keys() == {"tags"}:
            continue
        if not (isinstance(event, str) and _UNRELATED_EVENT.fullmatch(event)):
            return True
    return not events


def _list_workflow_jobs(file: str, workflow: dict[str, Any]) -> Iterator[CiJob]:
    if not _may_gate_changes(workflow.get("on")):
        return
    jobs = get_table(workflow, "jobs")
    if not jobs:
        raise ValueError("waggle found no jobs in it")
    for name, job in jobs.items():
        services = {
            key: {
                "image": get_text(table) or get_text(table, "image"),
                "environment": get_nested(table, "env"),
                "ports": get_nested(table, "ports"),
            }
            for key, table in get_table(job, "services").items()
        }
        if steps := tuple(_list_workflow_steps(workflow, get_table(job))):
            environment = _get_environment(job)
            yield CiJob(
                file=file, name=name, steps=steps, services=services, environment=environment
            )
        else:
            called = get_text(job, "uses") or "this kind of job"
            yield _make_unread_job(file, name, f"waggle does not follow {called}")


def _get_environment(job: object) -> str:
    return get_text(job, "environment") or get_text(job, "environment", "name")


def _list_workflow_steps(workflow: dict[str, Any], job: dict[str, Any]) -> Iterator[CiStep]:
    defaults = get_table(workflow, "defaults", "run") | get_table(job, "defaults", "run")
    inherited = _merge_variables(
        get_nested(job, "container", "env"), workflow.get("env"), job.get("env")
    )
    tables = _flatten_groups(job.get("steps"))
    cancelled = {get_text(name) for table in tables for name in as_list(table.get("cancel"))}
    job_condition = ci_conditions.explain_workflow_job(job)
    for table in tables:
        step = defaults | table
        script = get_text(step, "run")
        shell = get_text(step, "shell")
        unread = ""
        if script and shell not in _SHELLS:
            unread = f"its shell is {shell}"
        elif "parallel" in step:
            unread = "waggle does not read this form of `parallel`"
        barrier = next((key for key in _BARRIER_KEYS if key in step), "")
        condition = job_condition or ci_conditions.explain_workflow_step(step)
        if get_text(step, "id") in cancelled - {""}:
            condition = condition or "CI cancels it"
        yield CiStep(
            name=get_text(step, "name") or get_text(step, "id") or barrier,
            script=script,
            action=get_text(step, "uses").partition("@")[0],
            shell=_SHELLS.get(shell, DEFAULT_SHELL),
            directory=get_text(step, "working-directory"),
            variables=_merge_variables(inherited, step.get("env")),
            inputs=_merge_variables(step.get("with")),
            unread=unread,
            condition=condition,
            is_barrier=bool(barrier) and step.keys().isdisjoint(("run", "uses", "parallel")),
        )
        if re.search(r"(?:GITHUB|GITEA|FORGEJO)_ENV", script):  # it affects the later steps
            inherited["GITHUB_ENV"] = _UNKNOWN_VALUE


def _flatten_groups(steps: object) -> list[dict[str, Any]]:
    """Return `steps` with the members of each `parallel` group in its place."""
    tables: list[dict[str, Any]] = []
    for step in map(get_table, as_list(steps)):
        members = step.get("parallel")
        # Any other setting of a group might apply to its members, so such a group stays unread.
        if members and isinstance(members, list) and step.keys() <= {"parallel", "name", "id"}:
            tables.extend(map(get_table, as_list(members)))
        else:
            tables.append(step)
        _require_at_most(len(tables), ITEMS_MAX)
    return tables


def _list_gitlab_jobs(project: Project, main: dict[str, Any]) -> Iterator[CiJob]:
    unread: list[str] = []
    document = _merge_includes(project, main, {_GITLAB_FILE}, unread)
    for name in unread:
        yield _make_unread_job(_GITLAB_FILE, f"include {name}", "waggle could not read it")
    for name in document:
        if not _GITLAB_SETTING.fullmatch(name):
            try:
                yield _read_gitlab_job(document, name)
            except ValueError as error:
                yield _make_unread_job(_GITLAB_FILE, name, str(error))


def _merge_includes(
    project: Project, document: dict[str, Any], seen: set[str], unread: list[str]
) -> dict[str, Any]:
    """Return `document` with the local files that it includes. Add the others to `unread`."""
    parts = []
    for include in as_list(document.get("include")):
        pattern = get_text(include) or get_text(include, "local")
        try:
            files = find_files(project, [pattern.lstrip("/").replace("**.", "**/*.")])
            for file in files:
                if file not in seen:
                    seen.add(file)
                    included = _read_document(project, file, len(seen))
                    parts.append(_merge_includes(project, included, seen, unread))
        except ValueError, OSError:
            files = []
        if not files or get_nested(include, "rules"):
            unread.append(pattern or " ".join(map(get_text, get_table(include).values())).strip())
    merged: dict[str, Any] = {}
    for part in (*parts, document):
        merged = _merge_tables(merged, part, depth=2)
    return merged


def _merge_tables(base: dict[str, Any], table: dict[str, Any], depth: int) -> dict[str, Any]:
    """Return `base` overridden by `table`, also merging their mappings `depth` levels down."""
    merged = base | table
    _require_at_most(len(merged), ITEMS_MAX)
    for key, value in table.items():
        if depth and isinstance(value, dict):
            merged[key] = _merge_tables(get_table(base, key), value, depth - 1)
    return merged


def _read_gitlab_job(document: dict[str, Any], name: str) -> CiJob:
    """Return the job `name`, or raise ValueError. It is one step, as one shell runs all of it."""
    job = {key: document.get(key) for key in ("before_script", "services")}
    job |= resolve_inheritance({}, document.get("default"))
    job |= resolve_inheritance(document, document[name])
    if unknown := job.keys() & {"trigger", "parallel", "inherit", "run"}:
        raise ValueError(f"waggle does not read its `{min(unknown)}`")
    if not job.get("script"):
        raise ValueError("waggle found no script for it")
    items = as_list(job["before_script"]) + as_list(job["script"])
    lines = [get_text(line) or _UNKNOWN_VALUE for item in items for line in as_list(item)]
    _require_at_most(sum(map(len, lines)), EXPANDED_CHARS_MAX)
    variables = _merge_variables(document.get("variables"), job.get("variables"))
    rules = _list_rules(job.get("rules"))
    for rule in rules + _list_rules(get_nested(document, "workflow", "rules")):
        variables |= dict.fromkeys(get_table(rule, "variables"), _UNKNOWN_VALUE)
    services = {}
    for service in as_list(job["services"]):
        image = get_text(service) or get_text(service, "name")
        environment = variables | get_table(service, "variables")
        services[image] = {"image": image, "environment": environment}
    step = CiStep(
        script="\n".join(lines),
        shell=_SHELLS["bash"],
        variables=variables,
        condition=ci_conditions.explain_gitlab_job(job, rules),
    )
    deployment = _get_environment(job)
    return CiJob(
        file=_GITLAB_FILE, name=name, steps=(step,), services=services, environment=deployment
    )


def _list_rules(value: object) -> list[dict[str, Any]]:
    """Return GitLab's `rules`, in which an alias may nest a list. An unread one is empty."""
    rules = [rule for item in as_list(value) for rule in as_list(item)]
    _require_at_most(len(rules), ITEMS_MAX)
    return [resolve_inheritance({}, rule) for rule in rules]


def resolve_inheritance(
    document: dict[str, Any], table: object, limit: int = EXTENDS_MAX
) -> dict[str, Any]:
    """Return `table` with what it inherits from `document` and through YAML's merge key.

    Raise ValueError if a parent is missing, or if there are more than about `limit` ancestors.
    """
    _require_at_most(1, limit)
    own = dict(get_table(table))
    aliases = as_list(own.pop("<<", None))
    parents = as_list(own.pop("extends", None)) if document else []
    share = (limit - 1) // max(len(aliases + parents), 1)
    for alias in aliases:
        own = resolve_inheritance(document, alias, share) | own
    for name in map(get_text, reversed(parents)):
        if name not in document:
            raise ValueError(f"it extends {name}, which waggle did not find")
        own = _merge_tables(resolve_inheritance(document, document[name], share), own, depth=1)
    return own
