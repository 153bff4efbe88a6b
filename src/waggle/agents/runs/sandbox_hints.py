"""Saying what the sandbox hides from an agent that has failed without doing any work.

waggle cannot observe why such an agent failed, because it never runs one outside the sandbox by
itself. So it names a cause only if the agent complained about something that is hidden.
"""

from __future__ import annotations

import signal

from waggle.agents import command_lines
from waggle.agents.command_lines import AgentCommand
from waggle.base.utils.process import read_last_lines
from waggle.base.utils.text import format_truncated_list
from waggle.isolation.clients.output.client_errors import classify_error
from waggle.isolation.clients.output.transcript_parser import TranscriptSummary
from waggle.isolation.sandbox import variables, withheld
from waggle.isolation.sandbox.access_advice import Grant, advise_access
from waggle.isolation.sandbox.base import Sandbox
from waggle.isolation.sandbox.process import ProcessEnd
from waggle.isolation.worktree.run_dirs import Worktree

_UNRELATED_ERROR_KINDS = ("limit", "credit", "busy", "too_long")
"""What a model's service answers, which shows that the agent has reached it."""


def explain_failure(
    sandbox: Sandbox, command: AgentCommand, tree: Worktree, log_path: str, *, has_worked: bool
) -> str:
    """Return what `sandbox` may have to do with the failure of `command` in `tree`, or "".

    An agent that `has_worked` could evidently start, so only its own complaint counts.
    """
    complaint = _describe_complaint(sandbox, command, tree, log_path)
    if complaint or has_worked:
        return complaint
    return _describe_hidden(sandbox, command, log_path)


def has_failed_unexplained(process_end: ProcessEnd, summary: TranscriptSummary) -> bool:
    """Return whether an agent has failed by itself, and waggle does not know why."""
    # Somebody else sends these. A program that the sandbox hinders exits or aborts by itself.
    stop_signals = (signal.SIGINT, signal.SIGTERM, signal.SIGKILL)
    was_stopped = any(process_end.exit in {-number, 128 + number} for number in stop_signals)
    has_known_error = summary.error is not None and summary.error.kind != "failed"
    return bool(process_end.exit) and not (process_end.timed_out or was_stopped or has_known_error)


def _describe_complaint(
    sandbox: Sandbox, command: AgentCommand, tree: Worktree, log_path: str
) -> str:
    """Return what `command` missed in `sandbox` according to its log, and how to pass it; or ""."""
    if command.client:  # what it gets and lacks is reported when it starts
        return ""
    output = read_last_lines(log_path).replace(sandbox.get_home_dir(tree), sandbox.home)
    is_passed = command_lines.build_api_key_filter(command)
    suspects = withheld.find_suspects(sandbox, "", output)
    causes = [item for item in suspects if item.is_cause and not is_passed(item.access.target)]
    if not causes:
        return ""
    clause, advice = withheld.format_withheld(sandbox, causes)
    return (
        f"{command.name} failed, and its output mentions something that it did not get: {clause}. "
        f"{advice}"
    )


def _describe_hidden(sandbox: Sandbox, command: AgentCommand, log_path: str) -> str:
    """Return what `sandbox` hides from `command`, or "" if that cannot be why it failed."""
    if classify_error(read_last_lines(log_path, 1)) in _UNRELATED_ERROR_KINDS:
        return ""
    facts, needs = [], []
    client = command_lines.find_configured_client(command)
    if client is None and (names := _list_withheld_secrets(sandbox, command)):
        shown = format_truncated_list(names, withheld.NAMED_MAX)
        facts.append(f"The sandbox withholds the variables that look like secrets: {shown}.")
        needs.append(Grant("variable"))
    if sandbox.capabilities.has_own_home:
        facts.append(_describe_hidden_files(sandbox, client))
        needs += [Grant("read"), Grant("write")]
    if not facts:
        return ""
    lead = (
        f"If {command.name} works in your shell, give it only what it lacks, such as its login "
        "file, with the first of these options that helps:"
    )
    sentences = (
        f"{command.name} failed without a result, and the sandbox may be the cause.",
        *facts,
        sandbox.denial_hint,
        advise_access(lead, *needs),
    )
    return " ".join(filter(None, sentences))


def _describe_hidden_files(sandbox: Sandbox, client: str | None) -> str:
    text = "In the sandbox, an agent has its own home directory, "
    if client is None:
        text += "so it does not find the logins and settings in yours."
    else:
        text += f"with only those files of {client} that waggle knows to be its login and settings."
    if sandbox.capabilities.hides_files:
        text += " It also cannot use your keychain, or read your files outside the project."
    return text


def _list_withheld_secrets(sandbox: Sandbox, command: AgentCommand) -> list[str]:
    if not sandbox.capabilities.withholds_secrets:
        return []
    is_passed = command_lines.build_api_key_filter(command)
    passed = sandbox.settings.build_env(sandbox.environ, is_passed, network=True)
    return [
        name
        for name, value in sorted(sandbox.environ.items())
        if name not in passed
        and variables.is_secret_variable(name, value)
        and not variables.is_session_variable(name)
    ]
