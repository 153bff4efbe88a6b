"""The result of `init`, and its text."""

from __future__ import annotations

import json
import os
from collections.abc import Iterator

from waggle.base.shared_types import Change, ProposedServices, ProposedTests
from waggle.base.utils.model import Model
from waggle.base.utils.text import escape_invisible
from waggle.core.log.format.device_labels import format_device
from waggle.interfaces.diagnostics.findings import Diagnosis, format_diagnoses


class DraftedSettings(Model, frozen=True, kw_only=True):
    """An agent's draft of `.waggle.toml` that waggle has run. Its text is untrusted."""

    settings: list[str]
    """One line for each value in the draft."""
    removed: list[str]
    """The values and comments of the previous file that it removes or replaces."""
    known_failures: tuple[str, ...]
    """The tests that the draft lists in `known_failures`."""
    failing_tests: tuple[str, ...] = ()
    """The tests that fail with it and are not in `known_failures`. If any, no draft passed."""
    diagnoses: list[Diagnosis]
    """The result of each test command, and the state of each step of CI."""


class Initialised(Model, frozen=True, kw_only=True):
    """The state of the store after `init`."""

    replica: str | None = None
    """None with `--remove`, which neither needs nor creates a store."""
    name: str | None = None
    """The device's name, if it has one."""
    created: bool = False
    """Whether this command created the store."""
    store: str
    """The directory of the store."""
    operator: str | None = None
    """The operator's public key, if there is one."""
    remotes: tuple[str, ...] = ()
    """The remotes that were chosen for the log. With none, it stays on this device."""
    files: list[Change]
    """The changes made to agent configuration files. One outside the working tree is absolute."""
    notes: tuple[str, ...]
    """Remaining manual steps for those agents, and anything that was left unchanged."""
    proposal: ProposedTests | None = None
    """The settings that would run the project's checks. They have not been run."""
    services: ProposedServices | None = None
    """The proposed `[services]` and `[try]` tables. The checks in `proposal` may need them."""
    trust_command: str | None = None
    """The command that makes another device trust this one. None if there is no remote."""
    written: bool | None = None
    """Whether `--write` or `--draft` changed `.waggle.toml`. None without those options."""
    draft: DraftedSettings | None = None
    """The agent's draft of the settings, with `--draft`."""
    optional_settings: tuple[str, ...] = ()
    """Settings that are worth a thought. `--write` omits them, because they hold back changes."""


_ACTION_LABELS = {"made": "created", "taken out": "removed waggle's part"}
"""The text that is printed for a `Change.action`, where it differs from the JSON value."""


def format_init(result: Initialised) -> Iterator[str]:
    """Yield the lines of `result`. Only proposed settings are indented by four spaces."""
    if result.replica is not None:
        status = "created" if result.created else "already set up"
        device = format_device(result.replica, 12, name=result.name)
        yield f"{status}: {result.store} (device {device})"
    for file in result.files:
        action = _ACTION_LABELS.get(file.action, file.action)
        yield f"{action}: {file.path}{f' ({file.note})' if file.note else ''}"
    yield from (f"note: {note}" for note in result.notes)
    if result.replica is None:
        return
    if result.draft:
        yield from map(escape_invisible, _format_draft(result.draft))
    elif result.proposal and result.services:
        yield from _format_proposal(result.proposal, result.services, written=result.written)
    if result.written:
        yield "wrote: .waggle.toml"
    elif result.written is not None:
        yield "There was nothing to add, so .waggle.toml was not changed."
    yield from (f"optional: {setting}" for setting in result.optional_settings)
    if result.name is None and result.written is None:
        yield (
            "optional: To give this device a name that other devices see, run `waggle init --name "
            "laptop`."
        )
    yield from _format_next_steps(result)


def _format_proposal(
    tests: ProposedTests, services: ProposedServices, *, written: bool | None
) -> Iterator[str]:
    from waggle.isolation.onboarding.draft_prompt import REFERENCE_PATH

    label = "added" if written else "proposed"
    yield from (f"{label}: {check}" for check in tests.added)
    toml = tests.toml + services.toml
    if toml:
        yield "proposed for .waggle.toml, but not verified:"
        yield from (f"    {line}".rstrip() for line in toml.splitlines())
    yield from (f"not proposed: {check}" for check in tests.untranslated)
    yield from (f"note: {note}" for note in services.notes)
    if tests.tried_steps:
        yield _explain_withheld_tests(tests)
    elif (tests.added or tests.untranslated) and not written:
        yield (
            "As long as .waggle.toml has no `tests`, every race and worker tries the steps of your "
            "CI in the sandbox, and runs those that pass. With `tests`, it runs only those."
        )
    if toml and written is None:
        yield (
            "To use the proposal, run `waggle init --write`, and then verify it with `waggle "
            "doctor`."
        )
    elif tests.untranslated:
        yield (
            "To verify the settings, run `waggle doctor`. It also says how to add or skip each "
            "step that waggle does not run."
        )
    if toml or tests.untranslated or written is not None:
        yield "To have an agent complete the settings, run `waggle init --draft claude`."
        yield f"settings reference: {REFERENCE_PATH}"


def _explain_withheld_tests(tests: ProposedTests) -> str:
    steps = ", ".join(f'"{key}"' for key in tests.tried_steps)
    start = f"tests = {json.dumps(tests.tests, ensure_ascii=False)}"
    if tests.setup:
        start += f"` and `setup = {json.dumps(tests.setup, ensure_ascii=False)}"
    return (
        "waggle proposes no `tests`. Without that setting, every race and worker tries the steps "
        "of your CI in the sandbox, and runs those that pass. With it, waggle would stop trying "
        f"{steps}. If you prefer to choose the tests yourself, start from `{start}`, and add the "
        "commands of those steps."
    )


def _format_draft(draft: DraftedSettings) -> Iterator[str]:
    yield from format_diagnoses(draft.diagnoses)
    yield "the agent's settings:"
    yield from (f"  {line}" for line in draft.settings)
    for name in draft.known_failures:
        yield (
            "This test is listed in `known_failures`, so a change is accepted even if it fails: "
            f"{name}"
        )
    for line in draft.removed:
        yield f"The draft removed this from your file: {line}"
    if draft.failing_tests:
        yield (
            "No draft passed all tests, so waggle kept this one as a fallback. These tests fail "
            "with it:"
        )
        yield from (f"  {name}" for name in draft.failing_tests)


def _format_next_steps(result: Initialised) -> Iterator[str]:
    if result.trust_command:
        yield (
            "If you have other devices, run this on each of them, so that they trust this "
            "device's work and decisions (you can list several ids):"
        )
        yield f"  {result.trust_command}"  # four spaces would mark it as a proposed setting
        if not result.remotes:
            yield (
                "The log stays on this device until you choose a remote for it. To share it with "
                "those devices, run `waggle sync` in a terminal on each."
            )
    if result.remotes:
        yield f"syncs with: {', '.join(result.remotes)}"
    if result.draft and result.draft.failing_tests:
        yield (
            "next: Review .waggle.toml, and correct it or the failing tests. Then run `waggle "
            "doctor`."
        )
    elif result.draft:
        yield (
            "next: Review .waggle.toml, because an agent can make its draft pass by leaving out "
            "checks. Then commit it, and push it if your branch has a remote."
        )
    elif result.written:
        yield (
            "next: Review .waggle.toml, verify it with `waggle doctor`, and commit it. If your "
            "branch has a remote, push it too."
        )
    elif result.remotes:
        yield "next: waggle sync"
    elif any(not os.path.isabs(file.path) for file in result.files):
        yield "next: Review and commit these files, so that every worktree has them."
    elif result.files:
        yield (
            "next: Start a new conversation with your agent, and ask it to call waggle's `prime` "
            "tool."
        )
    else:
        yield 'next: waggle race "make the tests pass" --agent claude'
        yield 'Or queue tasks with `waggle task add "TITLE"`, and run `waggle work --agent claude`.'
        yield "If you start an agent yourself, have it run `waggle prime` for instructions."
