"""The command overview of `waggle --help`, and the topics of `waggle help`."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

import click
from msgspec import Struct

from waggle.base.errors import ERROR_KINDS, OUTCOME_DESCRIPTIONS
from waggle.interfaces.commands.registry import SUMMARIES

ABOUT = """\
Run several AI coding agents on one git repository, on any number of devices, and keep the best
change or answer."""
MAIN_COMMANDS = {
    "Run agents": ("race", "work", "task"),
    "Review": ("status", "choose", "diff", "web"),
    "Accept": ("approve", "apply", "land"),
    "Coordinate devices": ("sync", "once"),
    "Set up": ("demo", "init", "doctor"),
}
"""The sections of `waggle --help`."""
GROUP_SUMMARIES = {
    "task": "Add, list and edit tasks",
    "fact": "Record and look up facts that agents share",
    "forge": "Turn labelled issues into pull requests",
    "ledger": "Create, move and restore the ledger",
    "help": "Show help for a topic or a command",
}
"""The summaries of the names that are not declared as commands, and so have no docstring."""


class Topic(Struct, frozen=True):
    """A group of related commands, with an introduction to them."""

    title: str
    introduction: str
    commands: tuple[str, ...]


TOPICS = {
    "review": Topic(
        "Race and review",
        "A race runs several agents on one task. Each change that an agent produces is a "
        "candidate, which waggle tests and ranks. Your working tree changes only when you apply "
        "one.",
        ("race", "stop", "status", "web", "choose", "show", "diff", "transcript", "question",
         "check", "try", "remark", "combine", "approve", "ruling", "reject", "apply"),
    ),
    "queue": Topic(
        "Task queue",
        "Workers run agents on the queued tasks and merge passing changes into waggle/next, "
        "which is your target branch plus one commit for each accepted candidate. A change that "
        "needs review waits for `waggle approve`. Your branch moves only when you land it.",
        ("plan", "task", "task add", "task list", "task ready", "task show", "task edit",
         "task done", "task remove", "tasks", "import", "work", "pause", "resume", "answer",
         "next", "land", "cost"),
    ),
    "forges": Topic(
        "Issues and pull requests",
        "With [forge] in .waggle.toml, labelled issues on GitHub, GitLab or Gitea become tasks, "
        "and accepted candidates become pull requests. `waggle work` polls the forge and sends "
        "failing CI and requested changes back to the agent. You merge on the forge.",
        ("forge", "forge init", "forge sync"),
    ),
    "sync": Topic(
        "Sync between devices",
        "Each device writes its own signed log, and logs sync through any git remote. You decide "
        "which devices to trust.",
        ("sync", "up", "members", "members trust", "members distrust", "members admit",
         "members invite", "members revoke", "members retire", "members archive", "share", "files",
         "files log", "files restore"),
    ),
    "agents": Topic(
        "Commands for agents",
        "Agents use these commands to claim tasks, publish candidates, vote and share facts. An "
        "agent starts with `waggle prime`. `waggle init --agent` sets up a repository for agents "
        "that work together.",
        ("prime", "join", "beat", "leave", "task take", "task release", "checkpoint", "publish",
         "vote", "fact", "fact add", "fact get", "fact search", "fact history", "fact conflicts",
         "fact retract", "fact import", "fact export", "render", "mcp"),
    ),
    "effects": Topic(
        "Locks and run-once effects",
        "An effect is a command that must run at most once across all devices, such as a "
        "release. The ledger records which effects have run and who holds each lock.",
        ("once", "lock", "ask", "effects", "effects approve", "effects resolve", "ledger",
         "ledger init", "ledger move", "ledger restore"),
    ),
    "maintenance": Topic(
        "Setup and maintenance",
        "waggle keeps its state in logs inside your repository. If something seems wrong, start "
        "with `waggle doctor`.",
        ("demo", "init", "completion", "help", "doctor", "bug", "clean", "services", "log",
         "stats", "held", "release", "verify", "digest", "seal", "rebuild"),
    ),
}  # fmt: skip
"""Every command is in exactly one topic."""
ALTERNATIVE_COMMANDS = frozenset({"ruling", "tasks"})
"""The commands that only `waggle help all` lists, because another one does the same job."""
TOPIC_NAMES = (*TOPICS, "all", "exit-codes")
FOOTER = f"More: waggle help {' | '.join(TOPIC_NAMES)}"


def get_command_summary(name: str) -> str:
    """Return the one-line summary of the command or group called `name`."""
    return GROUP_SUMMARIES.get(name) or SUMMARIES[name]


def write_command_sections(
    formatter: click.HelpFormatter, sections: Mapping[str, Iterable[str]]
) -> None:
    """Write each section's commands with their summaries, aligned across all sections."""
    width = max(len(name) for names in sections.values() for name in names)
    for title, names in sections.items():
        with formatter.section(title):
            formatter.write_dl([(name.ljust(width), get_command_summary(name)) for name in names])


def write_topic(formatter: click.HelpFormatter, name: str) -> None:
    """Write the topic called `name`, which must be in TOPIC_NAMES."""
    if name == "exit-codes":
        _write_exit_statuses(formatter)
        return
    if name == "all":
        sections = {topic.title: topic.commands for topic in TOPICS.values()}
    else:
        topic = TOPICS[name]
        formatter.write_text(topic.introduction)
        listed = tuple(command for command in topic.commands if command not in ALTERNATIVE_COMMANDS)
        sections = {topic.title: listed}
    write_command_sections(formatter, sections)
    formatter.write_paragraph()
    formatter.write_text("Run `waggle COMMAND --help` for a command's options and an example.")


def _write_exit_statuses(formatter: click.HelpFormatter) -> None:
    rows = [
        (0, "Success."),
        *((status, f"{text.capitalize()}.") for status, text in OUTCOME_DESCRIPTIONS.items()),
        *((kind.status, f"{code}: {kind.meaning}") for code, kind in ERROR_KINDS.items()),
    ]
    rows.sort(key=lambda row: row[0])
    with formatter.section("Exit statuses and error codes"):
        formatter.write_dl([(str(status), meaning) for status, meaning in rows])
    formatter.write_paragraph()
    formatter.write_text(
        "With --json, an error has its `code`, whether the command took effect (`happened`), and "
        "a safe next step (`next`)."
    )
