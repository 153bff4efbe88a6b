"""Generates the reference of input limits from the constants that enforce them."""

from __future__ import annotations

import pkgutil

from waggle.base.utils.parsing import format_byte_limit

_INTRODUCTION = """\
# Limits

Written by `make generate` from the constants in the code; do not edit.

waggle refuses input beyond these limits with an error that states the limit, unless a section says
otherwise. Its parsers also limit the nesting and the number of values in a file or message."""

_REPORTS = "testrunner.ecosystems.reporter_env"
_FACT_IMPORT = "state.fact_lines"
_NESTING = "base.utils.parsing:NESTING_MAX"
_SECTIONS: dict[str, tuple[str, dict[str, str]]] = {
    "Tasks and arguments": (
        "A prompt that is read from `@FILE` has that argument's lower limit.",
        {
            "A task's title": "core.state.task_entries:TITLE_CHARS_MAX",
            "A task's prompt, by default": "base.utils.clock:CONTENT_BYTES_MAX",
            "Labels of a task": "core.state.task_entries:LABELS_MAX",
            "Dependencies of a task": "core.state.task_entries:DEPENDS_MAX",
            "A review comment": "agents.records.remarks:TEXT_CHARS_MAX",
            "The file of an `@FILE` argument": "interfaces.commands.context:TEXT_FILE_BYTES_MAX",
            "A task file": "workqueue.taskfile.limits:FILE_BYTES_MAX",
            "Tasks in a task file": "workqueue.taskfile.limits:TASKS_MAX",
            "The file of a table": "agents.tables.input_rows:TABLE_BYTES_MAX",
            "A workbook, unpacked": "agents.tables.workbooks.package:UNPACKED_BYTES_MAX",
            "Rows of a table": "agents.tables.input_rows:TABLE_ROWS_MAX",
            "Cells of a table": "agents.tables.input_rows:TABLE_CELLS_MAX",
        },
    ),
    "Facts": (
        (
            "`fact import` imports nothing from a file beyond a limit. It reports and skips a\n"
            "single line that is too long or nested too deeply for Python's JSON parser."
        ),
        {
            "An entity or attribute": "core.state.facts:TERM_CHARS_MAX",
            "A value": "core.state.facts:VALUE_CHARS_MAX",
            "An imported file or standard input": f"{_FACT_IMPORT}:IMPORT_BYTES_MAX",
            "Lines or facts in it": f"{_FACT_IMPORT}:IMPORT_FACTS_MAX",
            "One line": f"{_FACT_IMPORT}:ENTRY_BYTES_MAX",
        },
    ),
    "Test reports": (
        (
            "A test run whose reports exceed a limit fails, whatever its exit status. If the\n"
            "base commit's reports do, even without waggle's own reporters, no agent starts.\n\n"
            "Without a report, waggle parses only the end of the output. If there was more, a\n"
            "failing command is not excused by tests that already failed on the base."
        ),
        {
            "One report": f"{_REPORTS}:REPORT_BYTES_MAX",
            "Lines or XML tags in it": f"{_REPORTS}:REPORT_LINES_MAX",
            "One line or tag": f"{_REPORTS}:REPORT_LINE_BYTES_MAX",
            "Nesting of elements or subtests": _NESTING,
            "Tests of one command": f"{_REPORTS}:REPORTED_TESTS_MAX",
            "Reports of one command": "testrunner.runs.reporting.junit:FILES_MAX",
            "Lines of output that are parsed": "testrunner.runs.runner:OUTPUT_LINES_MAX",
        },
    ),
    "Agents": (
        (
            "`plan` and a report say how many tasks or follow-ups they left out. A log, final\n"
            "message, report or follow-up that is too long keeps its start and end.\n\n"
            "A stored answer is never cut. If the answers for one prompt are too long, the\n"
            "longest appear as an excerpt, with the path of a file that has the whole answer."
        ),
        {
            "A plan": "agents.runs.query:ANSWER_BYTES_MAX",
            "Tasks in a plan": "workqueue.taskfile.proposal:PROPOSED_TASKS_MAX",
            "The file `$WAGGLE_REPORT`": "isolation.worktree.agent_home:FILE_BYTES_MAX",
            "A final message": "isolation.clients.output.final_message:MESSAGE_CHARS_MAX",
            "Last lines of plain output in it": (
                "isolation.clients.output.final_message:PLAIN_LINES_MAX"
            ),
            "An author's report": "core.votes.candidate_entries:REPORT_CHARS_MAX",
            "Follow-ups of an author or a reviewer": "core.votes.candidate_entries:FOLLOW_UPS_MAX",
            "One follow-up": "core.votes.candidate_entries:FOLLOW_UP_CHARS_MAX",
            "Reports in one prompt": "agents.runs.author_reports:QUOTED_REPORTS_MAX",
            "Their total length": "agents.runs.author_reports:QUOTED_CHARS_MAX",
            "A client's final message as an answer": (
                "isolation.clients.output.final_message:WHOLE_MESSAGE_CHARS_MAX"
            ),
            "Any other answer, by default": "base.utils.clock:CONTENT_BYTES_MAX",
            "All answers in one prompt": "agents.runs.answer_budget:ANSWERS_CHARS_MAX",
            "The excerpt of one that does not fit": "agents.runs.answer_budget:EXCERPT_CHARS_MAX",
            "A prompt that is passed as an argument": "agents.command_lines:ARGUMENT_BYTES_MAX",
            "Independent attempts at a task": "core.state.task_entries:INDEPENDENT_ATTEMPTS_MAX",
            "Samples of a question with a lead": "base.utils.clock:SAMPLES_MAX",
            "The schema of its answers": "core.votes.answer_schemas:SCHEMA_BYTES_MAX",
            "The log of an agent or a test run": "base.utils.clock:OUTPUT_BYTES_MAX",
            "One file in a candidate, by default": "base.utils.clock:CONTENT_BYTES_MAX",
            "The same, at the highest setting": "base.utils.clock:CONTENT_BYTES_HARD_MAX",
            "Files in a commit": "isolation.worktree.commits:FILES_MAX",
            "Files that a candidate changes": "isolation.worktree.commits:CHANGED_MAX",
        },
    ),
    "Files of clients and tools": (
        (
            "waggle warns that it does not look for other files and variables that a\n"
            "larger settings file or script needs, so pass those with `--readable` and `--env`.\n"
            "A larger file of a tool's settings is withheld. Usage beyond the limit is not\n"
            "counted, with a warning."
        ),
        {
            "A client's settings file": "agents.client_config.discovery:DOCUMENT_BYTES_MAX",
            "A script that a hook runs": "agents.client_config.discovery:SCRIPT_BYTES_MAX",
            "A tool's settings, such as `.npmrc`": (
                "isolation.sandbox.host_settings:SETTINGS_BYTES_MAX"
            ),
            "A session file that has a run's usage": (
                "agents.runs.session_files:SESSION_FILE_BYTES_MAX"
            ),
        },
    ),
    "Network allow-list": (
        (
            "Further denied hosts are not recorded, and further connections wait. An agent gets\n"
            "fewer connections if waggle may open fewer than 4,096 files."
        ),
        {
            "Hosts in `.waggle.toml`": "workqueue.settings.policy:HOSTS_MAX",
            "Denied hosts of one run": "isolation.sandbox.network.gateway:DENIED_HOSTS_MAX",
            "Connections of one agent": "isolation.sandbox.network.server:CONNECTIONS_MAX",
            "The header of a request or response": (
                "isolation.sandbox.network.proxy:HEADER_BYTES_MAX"
            ),
        },
    ),
    "Requests to a model": (
        "A larger response counts as cut off.",
        {"One response": "agents.runs.endpoint_calls:RESPONSE_BYTES_MAX"},
    ),
    "Requests to a forge": (
        "A request beyond a limit fails, and the next round tries again. An output keeps its end.",
        {
            "One response": "forge.http_transport:RESPONSE_BYTES_MAX",
            "Pages of one list": "forge.http:PAGES_MAX",
            "A CI log that is downloaded": "forge.http_transport:LOG_DOWNLOAD_BYTES_MAX",
            "The part of it that is read": "forge.driver:CHECK_LOG_BYTES_MAX",
            "A hook's output that a comment quotes": "forge.hook_output:HOOK_OUTPUT_CHARS_MAX",
        },
    ),
    "Settings and shared files": (
        "",
        {
            "`config.toml` and `effects.toml`": "core.log.journal.config:CONFIG_BYTES_MAX",
            "`.waggle.toml`": "workqueue.settings.policy:POLICY_BYTES_MAX",
            "Ports in `.waggle.toml`": "workqueue.settings.policy:PORTS_MAX",
            "A client's settings file that `init` edits": (
                "isolation.onboarding.installer:FILE_BYTES_MAX"
            ),
            "A shared file": "core.files.merged_text:TEXT_BYTES_MAX",
            "Shared files that one agent run changes": "agents.runs.agent_edits:OFFERS_MAX",
        },
    ),
    "Project files": (
        (
            "waggle inspects these files but does not own them, so it treats one beyond a limit\n"
            "like one that it cannot parse. Detection of the test command reads only the start\n"
            "of a file."
        ),
        {
            "A manifest that is merged": "testrunner.changes.path_classifier:MANIFEST_BYTES_MAX",
            "A lock file": "testrunner.ecosystems.packages.formats:FILE_BYTES_MAX",
            "A source file": "testrunner.ecosystems.inspection.comments:SOURCE_BYTES_MAX",
            "A file read for detection": "testrunner.ecosystems.project_files:FILE_BYTES_MAX",
            "Nesting in TOML and JSON": _NESTING,
        },
    ),
    "Messages": (
        "A line from an agent that exceeds a limit is skipped, and the agent continues.",
        {
            "An MCP message": "interfaces.mcp.limits:MESSAGE_BYTES_MAX",
            "A line from a client": "isolation.clients.output.transcript_parser:LINE_BYTES_MAX",
            "A line from an ACP agent": "agents.acp_client.protocol:LINE_BYTES_MAX",
            "Arrays and objects in either line": (
                "isolation.clients.output.transcript_parser:LINE_CONTAINERS_MAX"
            ),
            "A command from a sandboxed agent": "interfaces.broker.client:REQUEST_BYTES_MAX",
            "A form in the web UI": "interfaces.web.app:FORM_BYTES_MAX",
            "A message between sync daemons": "core.sync.wire:MESSAGE_BYTES_MAX",
            "A response from etcd": "core.ledger.etcd_backend:RESPONSE_BYTES_MAX",
        },
    ),
    "The log": (
        "A check keeps the end of its output. The [log format](log-format.md) has further limits.",
        {
            "One entry": "base.utils.clock:ENTRY_BYTES_MAX",
            "The name of an agent, session, model or vendor": "base.utils.clock:NAME_CHARS_MAX",
            "The output that a check stores": "base.utils.clock:TAIL_BYTES_MAX",
        },
    ),
}
"""For each heading, its text and the constant behind each limit, relative to the package."""


def generate_limits_reference() -> str:
    """Return docs/reference/limits.md."""
    parts = [_INTRODUCTION]
    for heading, (text, constants) in _SECTIONS.items():
        items = [f"- {subject}: {_format_limit(name)}" for subject, name in constants.items()]
        parts += [f"## {heading}", text, "\n".join(items)]
    return "\n\n".join(filter(None, parts)) + "\n"


def _format_limit(constant: str) -> str:
    """Format the value of `constant` in the unit that its name contains."""
    value: int = pkgutil.resolve_name(f"waggle.{constant}")
    if "BYTES" in constant:
        return format_byte_limit(value)
    if "NESTING" in constant:
        return f"{value:,} levels"
    return f"{value:,} characters" if "CHARS" in constant else f"{value:,}"
