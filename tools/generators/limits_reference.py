"""Generates the reference of input limits from the constants that enforce them."""

from __future__ import annotations

import pkgutil

from waggle.base.utils.parsing import format_byte_limit

_INTRODUCTION = """\
# Limits

<!-- Written by `make generate` from the constants in the code; do not edit. -->

These are the largest inputs that waggle accepts. If an input exceeds its limit, waggle refuses it
with an error that states the limit, unless the section says that something else happens. waggle's
parsers also limit the nesting and the number of values in a file or message."""

_REPORTS = "testrunner.ecosystems.reporter_env"
_FACT_IMPORT = "state.fact_lines"
_NESTING = "base.utils.parsing:NESTING_MAX"
_SECTIONS: dict[str, tuple[str, dict[str, str]]] = {
    "Tasks and arguments": (
        (
            "An argument such as `@prompt.md` reads its text from a file. The limit for that\n"
            "file is lower than the limit for a prompt, and applies first."
        ),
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
            "If a file is too large or has too many facts, `waggle fact import` imports nothing\n"
            "from it. If only one line is too long, or is nested too deeply for Python's JSON\n"
            "parser, the command reports that line and skips it."
        ),
        {
            "A fact's entity or attribute": "core.state.facts:TERM_CHARS_MAX",
            "A fact's value": "core.state.facts:VALUE_CHARS_MAX",
            "An imported file or standard input": f"{_FACT_IMPORT}:IMPORT_BYTES_MAX",
            "Lines or facts in one import": f"{_FACT_IMPORT}:IMPORT_FACTS_MAX",
            "One imported line": f"{_FACT_IMPORT}:ENTRY_BYTES_MAX",
        },
    ),
    "Test reports": (
        (
            "A report is a file in which a test runner lists each test's outcome, such as JUnit\n"
            "XML. If a report exceeds a limit, the test run fails, whatever its exit status. If\n"
            "that already happens on the commit that the agents would start from, even with\n"
            "waggle's own reporters turned off, waggle starts no agent.\n\n"
            "If the tests write no report, waggle reads only the end of their output. When the\n"
            "output is longer than that, waggle cannot tell whether only the tests that already\n"
            "failed have failed again, so a failing command counts against the change."
        ),
        {
            "One report": f"{_REPORTS}:REPORT_BYTES_MAX",
            "Lines or XML tags in a report": f"{_REPORTS}:REPORT_LINES_MAX",
            "One line or tag": f"{_REPORTS}:REPORT_LINE_BYTES_MAX",
            "Nesting of elements or subtests": _NESTING,
            "Tests of one command": f"{_REPORTS}:REPORTED_TESTS_MAX",
            "Reports of one command": "testrunner.runs.reporting.junit:FILES_MAX",
            "Lines of output that are parsed": "testrunner.runs.runner:OUTPUT_LINES_MAX",
        },
    ),
    "Agents": (
        (
            "waggle shortens most of what an agent writes instead of refusing it. If a plan has\n"
            "too many tasks, or an agent suggests too many follow-ups (further work), waggle\n"
            "says how many it left out. A log, final message, report or follow-up that is too\n"
            "long loses its middle.\n\n"
            "waggle never shortens an answer that it stores. But when a prompt quotes the\n"
            "answers of earlier tasks and they are too long together, it shows only an excerpt\n"
            "of the longest ones, with the path of a file that has the whole answer."
        ),
        {
            "A plan": "agents.runs.query:ANSWER_BYTES_MAX",
            "Tasks in a plan": "workqueue.taskfile.proposal:PROPOSED_TASKS_MAX",
            "The file `$WAGGLE_REPORT`": "isolation.worktree.agent_home:FILE_BYTES_MAX",
            "An agent's final message": "isolation.clients.output.final_message:MESSAGE_CHARS_MAX",
            "Last lines of a plain command's output that form its final message": (
                "isolation.clients.output.final_message:PLAIN_LINES_MAX"
            ),
            "The report that an agent gives with its candidate": (
                "core.votes.candidate_entries:REPORT_CHARS_MAX"
            ),
            "Follow-ups of an author or a reviewer": "core.votes.candidate_entries:FOLLOW_UPS_MAX",
            "One follow-up": "core.votes.candidate_entries:FOLLOW_UP_CHARS_MAX",
            "Reports in one prompt": "agents.runs.author_reports:QUOTED_REPORTS_MAX",
            "Total length of the reports in one prompt": (
                "agents.runs.author_reports:QUOTED_CHARS_MAX"
            ),
            "A client's final message as an answer": (
                "isolation.clients.output.final_message:WHOLE_MESSAGE_CHARS_MAX"
            ),
            "Any other answer, by default": "base.utils.clock:CONTENT_BYTES_MAX",
            "All answers in one prompt": "agents.runs.answer_budget:ANSWERS_CHARS_MAX",
            "The excerpt of an answer that does not fit": (
                "agents.runs.answer_budget:EXCERPT_CHARS_MAX"
            ),
            "A prompt that is passed as an argument": "agents.command_lines:ARGUMENT_BYTES_MAX",
            "Independent attempts at a task": "core.state.task_entries:INDEPENDENT_ATTEMPTS_MAX",
            "Answers to one question with `--lead`": "base.utils.clock:SAMPLES_MAX",
            "The JSON Schema of a question's answers": "core.votes.answer_schemas:SCHEMA_BYTES_MAX",
            "The log of an agent or a test run": "base.utils.clock:OUTPUT_BYTES_MAX",
            "One file in a candidate, by default": "base.utils.clock:CONTENT_BYTES_MAX",
            "One file in a candidate, at the highest setting": (
                "base.utils.clock:CONTENT_BYTES_HARD_MAX"
            ),
            "Files in a commit": "isolation.worktree.commits:FILES_MAX",
            "Files that a candidate changes": "isolation.worktree.commits:CHANGED_MAX",
        },
    ),
    "Files of clients and tools": (
        (
            "waggle reads the settings and hook scripts of a coding client, such as Claude\n"
            "Code, to find the files and variables that the client needs in the sandbox. If one\n"
            "of them is too large, waggle warns you, and you pass what it needs with\n"
            "`--readable` and `--env`.\n\n"
            "If the settings file of another tool is too large, the sandbox does not get that\n"
            "file. If a client's session file is too large, waggle warns you that it has not\n"
            "counted the usage beyond the limit."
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
            "If a run is denied more hosts than the limit, waggle still blocks them, but does\n"
            "not record their names. A connection beyond the limit waits until\n"
            "another one closes. An agent gets fewer connections if waggle may open fewer than\n"
            "4,096 files."
        ),
        {
            "Hosts in `.waggle.toml`": "workqueue.settings.policy:HOSTS_MAX",
            "Denied hosts of one run": "isolation.sandbox.network.gateway:DENIED_HOSTS_MAX",
            "Hosts of one setup that candidates get too": (
                "isolation.sandbox.network.gateway:UNLISTED_HOSTS_MAX"
            ),
            "Files that are searched for mirrors": "testrunner.setup.project_mirrors:FILES_MAX",
            "Connections of one agent": "isolation.sandbox.network.server:CONNECTIONS_MAX",
            "The header of a request or response": (
                "isolation.sandbox.network.proxy:HEADER_BYTES_MAX"
            ),
        },
    ),
    "Requests to a model": (
        (
            "When waggle calls a model directly, it treats a larger response as one that was\n"
            "cut off."
        ),
        {"One response": "agents.runs.endpoint_calls:RESPONSE_BYTES_MAX"},
    ),
    "Requests to a forge": (
        (
            "A forge is GitHub, GitLab or Gitea. If a response or a list exceeds a limit, the\n"
            "request fails, and waggle tries again at its next sync with the forge. If a log or\n"
            "a hook's output is too long, waggle keeps its end."
        ),
        {
            "One response": "forge.http_transport:RESPONSE_BYTES_MAX",
            "Pages of one list": "forge.http:PAGES_MAX",
            "Seconds of a rate limit that a sync waits out": "forge.rate_limit:PAUSE_S_MAX",
            "A CI log that is downloaded": "forge.http_transport:LOG_DOWNLOAD_BYTES_MAX",
            "The part of a CI log that is read": "forge.driver:CHECK_LOG_BYTES_MAX",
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
            "waggle reads some of your project's files to understand a change. If one of them\n"
            "exceeds a limit, waggle does not refuse it, but treats it like a file that it\n"
            "cannot parse. To detect the test command, waggle reads only the start of each\n"
            "file."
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
        (
            "If an agent prints a line that exceeds a limit, waggle skips that line, and the\n"
            "agent continues."
        ),
        {
            "An MCP message": "interfaces.mcp.limits:MESSAGE_BYTES_MAX",
            "A line from a client": "isolation.clients.output.transcript_parser:LINE_BYTES_MAX",
            "A line from an ACP agent": "agents.acp_client.protocol:LINE_BYTES_MAX",
            "Arrays and objects in a line from a client or ACP agent": (
                "isolation.clients.output.transcript_parser:LINE_CONTAINERS_MAX"
            ),
            "A command from a sandboxed agent": "interfaces.broker.client:REQUEST_BYTES_MAX",
            "A form in the web UI": "interfaces.web.app:FORM_BYTES_MAX",
            "A message between sync daemons": "core.sync.wire:MESSAGE_BYTES_MAX",
            "A response from etcd": "core.ledger.etcd_backend:RESPONSE_BYTES_MAX",
        },
    ),
    "The log": (
        (
            "When waggle records a test run or another check in its log, it keeps only the end\n"
            "of a longer output. The [log format](log-format.md) has further limits."
        ),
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
