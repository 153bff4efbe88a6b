"""Put every step of CI into exactly one state: run, skipped, no check or not run. Pure."""

from __future__ import annotations

import re
import zlib
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Literal, TypeAlias

from msgspec import Struct, structs

from waggle.base.utils.text import sanitize_line
from waggle.testrunner.discovery import step_matching
from waggle.testrunner.discovery.ci_workflows import CiJob, CiStep
from waggle.testrunner.discovery.containers import list_job_containers
from waggle.testrunner.ecosystems.servers import parse_url

NAME_CHARS_MAX = 50
"""Maximum length of the part of a key that names a step."""
_ADDRESS_PART = re.compile(r"(?:HOST|PORT|USER|USERNAME|PASSWORD)$")
StepState: TypeAlias = Literal["run", "skipped", "no check", "not run"]


class CheckSettings(Struct, frozen=True, kw_only=True):
    """The settings that decide what becomes of a step."""

    tests: tuple[str, ...] = ()
    setup: str | None = None
    other_commands: tuple[str, ...] = ()
    """The slow tests, and the commands that prepare the services for tests."""
    env: Mapping[str, str] = {}
    skipped: Mapping[str, str] = {}
    services: Collection[str | int] = ()
    """The kinds, names and ports of the services, and `$NAME` for each variable that they set."""

    @property
    def commands(self) -> tuple[str, ...]:
        return (self.setup or "", *self.tests, *self.other_commands)

    def collect_executions(self) -> set[step_matching.Execution]:
        """Return everything that must succeed for the commands to succeed."""
        return {
            execution
            for command in self.commands
            for execution in step_matching.list_executions(command, self.env)
        }


class ProjectCheck(Struct, frozen=True, kw_only=True):
    """A step of CI or the tests of a package, and its state."""

    keys: tuple[str, ...]
    """The `[skipped]` keys that match it: its file's, its job's and lastly its own."""
    step: CiStep
    state: StepState = "not run"
    reason: str = ""
    """Why it is skipped, or why waggle proposes no command for it."""

    @property
    def job_key(self) -> str:
        return self.keys[:2][-1]

    @property
    def name(self) -> str:
        """The step's part of its key, or "" if it is the whole job."""
        return self.keys[-1].removeprefix(self.job_key).removeprefix("/")

    def apply_skipped(self, skipped: Mapping[str, str]) -> ProjectCheck:
        """Return this check as skipped if it is not run and `skipped` has one of its keys."""
        for key in reversed(self.keys):
            if self.state == "not run" and key in skipped:
                return structs.replace(self, state="skipped", reason=skipped[key])
        return self


def classify_steps(jobs: Iterable[CiJob], settings: CheckSettings) -> Iterator[ProjectCheck]:
    """Yield each step of `jobs` with its state under `settings`."""
    running = settings.collect_executions()
    for job in jobs:
        containers = list_job_containers(job)
        missing = [item.name for item in containers if not item.is_replaced(settings.services)]
        for keys, original in zip(_list_keys(job), job.steps, strict=True):
            step = original
            if containers and not missing:
                step = _drop_service_variables(step, settings)
            reason = step_matching.explain_unread(step)
            state: StepState = "not run"
            if step_matching.is_no_check(step):
                state = "no check"
                reason = ""
            elif not reason and any(
                step_matching.is_run(item, running) for item in (step, original)
            ):
                state = "run"
            elif missing and not reason:
                reason = f"CI starts {missing[0]} for it, which [services] does not declare"
            check = ProjectCheck(keys=keys, step=step, state=state, reason=reason)
            yield check.apply_skipped(settings.skipped)


def _drop_service_variables(step: CiStep, settings: CheckSettings) -> CiStep:
    """Return `step` without the addresses of CI's servers, which a run's own services replace."""
    variables = dict(step.variables)
    for name, value in step.variables.items():
        server = parse_url(value)
        is_address = server.kind in settings.services if server else _ADDRESS_PART.search(name)
        if is_address and f"${name}" in settings.services:
            del variables[name]
    return structs.replace(step, variables=variables)


def _list_keys(job: CiJob) -> Iterator[tuple[str, ...]]:
    """Yield the keys of each step of `job`. They do not depend on a step's position."""
    keys = [sanitize_line(job.file.removeprefix(".github/workflows/"))]
    if job.name:
        keys.append(f"{keys[0]}/{sanitize_line(job.name)}")
    names = list(map(_name_step, job.steps))
    counts = Counter(names)
    for name, step in zip(names, job.steps, strict=True):
        if not name or "/workflows/" not in job.file:  # the step is the whole job
            yield tuple(keys)
        elif counts[name] == 1:
            yield (*keys, f"{keys[-1]}/{name}")
        else:
            content = ascii((step.action, step.script, step.directory, step.variables))
            yield (*keys, f"{keys[-1]}/{name} #{zlib.crc32(content.encode()):08x}")


def _name_step(step: CiStep) -> str:
    """Return a short name that needs no escapes in a quoted TOML key."""
    name = re.sub(r'[\s"\\]+', " ", step.name or step.action or step.script)
    return sanitize_line(name.strip())[:NAME_CHARS_MAX].strip()
