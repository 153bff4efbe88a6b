"""Put every step of CI into one state: run, replaced, skipped, no check or not run. Pure."""

from __future__ import annotations

import re
import zlib
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Literal, TypeAlias

from msgspec import Struct, structs

from waggle.base.utils.text import sanitize_line
from waggle.testrunner.discovery import step_matching
from waggle.testrunner.discovery.ci_purposes import is_automation
from waggle.testrunner.discovery.ci_workflows import CiJob, CiStep
from waggle.testrunner.discovery.containers import list_job_containers
from waggle.testrunner.ecosystems.servers import parse_url

NAME_CHARS_MAX = 50
"""Maximum length of the part of a key that names a step."""
_ADDRESS_PART = re.compile(r"(?:HOST|PORT|USER|USERNAME|PASSWORD)$")
_FINGERPRINT_SUFFIX = re.compile(r"@[0-9a-f]{8}$")
StepState: TypeAlias = Literal["run", "replaced", "skipped", "no check", "not run"]


class CheckSettings(Struct, frozen=True, kw_only=True):
    """The settings that decide what becomes of a step."""

    tests: tuple[str, ...] = ()
    are_tests_detected: bool = False
    """Whether `tests` are waggle's guess, because the project names none."""
    setup: str | None = None
    other_commands: tuple[str, ...] = ()
    """The slow tests, and the commands that prepare the services for tests."""
    env: Mapping[str, str] = {}
    skipped: Mapping[str, str] = {}
    replaced: Mapping[str, str] = {}
    """The test command for each entry of `replaces`: a step's key, usually with its fingerprint."""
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
    fingerprint: str = ""
    """Identifies the text of the step, as CI's file has it."""
    state: StepState = "not run"
    reason: str = ""
    """Why it is skipped, or why waggle proposes no command for it."""
    replacement: str = ""
    """The command that is declared to replace it, even if the step has changed since."""
    missing_commands: tuple[str, ...] = ()
    """If it is replaced, the commands of its script that no command of the settings has."""
    is_automation: bool = False
    """Whether it looks like a deployment or a bot. That affects only summaries, not its state."""

    @property
    def is_package(self) -> bool:
        """Whether it stands for the tests of a package in a subdirectory."""
        return self.keys[0].endswith("/")

    @property
    def pinned_key(self) -> str:
        """The entry of `replaces` that stands for the step as it is now."""
        return f"{self.keys[-1]}@{self.fingerprint}"

    @property
    def pinned_keys(self) -> tuple[str, ...]:
        """Every such entry. A directory's key and a fingerprint also name one of its suites."""
        if self.is_package:
            return self.pinned_key, f"{self.keys[0]}@{self.fingerprint}"
        return (self.pinned_key,)

    @property
    def job_key(self) -> str:
        return self.keys[:2][-1]

    @property
    def name(self) -> str:
        """The step's part of its key, or "" if it is the whole job."""
        return self.keys[-1].removeprefix(self.job_key).removeprefix("/")

    def apply_declarations(self, settings: CheckSettings) -> ProjectCheck:
        """Return this check as replaced or skipped, if it is not run and `settings` say so."""
        if self.state != "not run":
            return self
        # Only a step's own key counts, because a command cannot stand for steps added later.
        for entry in (*self.pinned_keys, self.keys[-1]):
            if command := settings.replaced.get(entry):
                lines = step_matching.list_missing_commands(
                    self.step, settings.commands, settings.env
                )
                return structs.replace(
                    self,
                    state="replaced",
                    reason="",
                    replacement=command,
                    missing_commands=tuple(lines),
                )
        for entry, command in settings.replaced.items():
            if strip_fingerprint(entry) == self.keys[-1]:
                # The key of a job in [skipped] must not hide the change.
                reason = (
                    "this CI step has changed since .waggle.toml named a command that replaces "
                    "it, so that command may be out of date"
                )
                return structs.replace(self, reason=reason, replacement=command)
        for key in reversed(self.keys):
            if key in settings.skipped:
                return structs.replace(self, state="skipped", reason=settings.skipped[key])
        return self


def strip_fingerprint(entry: str) -> str:
    """Return the key of the step in an `entry` of `replaces`."""
    return _FINGERPRINT_SUFFIX.sub("", entry)


def compute_fingerprint(step: CiStep) -> str:
    """Return a checksum of what `step` does. Settings store it, so its parts must not change."""
    parts = (
        step.action,
        step.script.strip(),
        step.shell,
        step.directory,
        sorted(step.variables.items()),
        sorted(step.inputs.items()),
        step.file_checksum,
    )
    return f"{zlib.crc32(ascii(parts).encode()):08x}"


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
                reason = (
                    f"CI starts the service {missing[0]} for this step, but [services] in "
                    ".waggle.toml does not declare that service"
                )
            check = ProjectCheck(
                keys=keys,
                step=step,
                fingerprint=compute_fingerprint(original),
                state=state,
                reason=reason,
                is_automation=is_automation(job, step),
            )
            yield check.apply_declarations(settings)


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
