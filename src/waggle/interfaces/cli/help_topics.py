"""The command overview of `waggle --help`, and the topics of `waggle help`."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

import click
from msgspec import Struct

from waggle.base.errors import ERROR_KINDS, OUTCOME_DESCRIPTIONS
from waggle.interfaces.commands.registry import SUMMARIES

ABOUT = """\
Run many AI agents on any number of devices, and check their work.

Agents can race on one change, work through a queue of tasks, pursue a goal over several rounds, or
label the rows of a table. Python programs get all of this with `import waggle`."""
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
        "Workers run agents on the queued tasks. They merge each change that passes its tests "
        "into the branch waggle/next, which is your own branch plus one commit for each change. "
        "A change that needs your review waits until you run `waggle approve`. Your own branch "
        "moves only when you run `waggle land`.",
        ("plan", "task", "task add", "task list", "task ready", "task show", "task edit",
         "task done", "task remove", "tasks", "import", "work", "pause", "resume", "answer",
         "next", "land", "cost"),
    ),
    "forges": Topic(
        "Issues and pull requests",
        "If .waggle.toml has a [forge] section, waggle turns labelled issues on GitHub, GitLab "
        "or Gitea into tasks, and opens a pull request for each accepted change. `waggle work` "
        "keeps checking those pull requests, and has an agent fix failing CI and make the "
        "changes that reviewers request. You merge the pull requests yourself.",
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
        "release. The ledger is a record that all devices share, of which effects have run and "
        "who holds each lock.",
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


class Guide(Struct, frozen=True):
    """A topic about a job that has no commands of its own."""

    paragraphs: tuple[str, ...]
    example: str
    page: str
    """The page of the manual that says more."""


class OptionGroup(Struct, frozen=True):
    """The options of a command that serve one job."""

    title: str
    example: str
    options: tuple[str, ...]
    """The names of their request fields."""


_TABLE_EXAMPLE = (
    'waggle race "Which team handles this ticket? {{text}}" \\\n'
    "    --rows tickets.xlsx --out labelled.xlsx \\\n"
    "    --agent anthropic:MODEL --agent ollama:MODEL"
)
GUIDES = {
    "tables": Guide(
        (
            (
                "`waggle race --rows FILE` asks models the same question about each row of an "
                "Excel workbook, or of a CSV or JSON Lines file. In the prompt, {{COLUMN}} stands "
                "for the row's cell in that column. A row is decided when one answer is 2 votes "
                "ahead (`--lead 2`). Otherwise it stays open for you to decide. With `--out "
                "labelled.xlsx`, you get a copy of your workbook with the answers beside the rows."
            ),
            (
                "If some rows already have the right answer, name that column with --known, and "
                "waggle measures each model on them. Run `waggle web` to review the most doubtful "
                "rows. If you also check random rows there, waggle says how many rows are still "
                "wrong. The same command continues an interrupted table, and pays only for new or "
                "changed rows. `waggle help race` lists all options."
            ),
        ),
        _TABLE_EXAMPLE,
        "docs/tutorial/label-a-table.md",
    ),
    "goals": Guide(
        (
            (
                "A goal is work that is too large for one task. `waggle plan` has an agent split "
                "it into tasks, which you confirm, and `waggle work` runs them. With --rounds, "
                "an agent is then asked whether the goal is met. If it is not, waggle adds tasks "
                "for what is missing, up to that number of rounds. `waggle status` shows how far "
                "each goal has come."
            ),
            (
                "A routine is work that repeats at set times, such as a report every morning. "
                "Add it to .waggle.toml below [schedules.NAME], and keep `waggle work` running."
            ),
        ),
        'waggle plan "Sell jam in the shop" --agent claude --rounds 3',
        "docs/how-to/goals-and-routines.md",
    ),
    "settings": Guide(
        (
            (
                "The project's settings are in .waggle.toml, such as the commands that set it up "
                "and test it. Commit and push that file, because races and workers use the "
                "committed version. `waggle init --draft AGENT` has an agent draft it, and "
                "`waggle doctor` checks it."
            ),
            (
                "The settings of one device are in .git/waggle/config.toml, such as the remotes "
                "that it syncs with. The effects that it may run are in "
                ".git/waggle/effects.toml. Neither file is committed."
            ),
        ),
        "waggle init --draft claude",
        "docs/reference/configuration.md",
    ),
}
OPTION_GROUPS = {
    "race": (
        OptionGroup(
            "Options for changes to code",
            'waggle race "fix the rounding" --agent claude -n 2 --test "pytest -q"',
            ("test", "exam", "exam_files", "setup", "work", "protect", "results", "rule",
             "checkpoint_every", "max_size", "land", "no_reviewer"),
        ),
        OptionGroup(
            "Options for answers",
            'waggle race --answer "What is 391 / 17?" --lead 2 --agent claude',
            ("answer", "lead", "attempts", "check", "schema", "explain", "vote_on"),
        ),
        OptionGroup(
            "Options for tables",
            _TABLE_EXAMPLE,
            ("rows", "sheet", "out", "known", "limit", "budget", "share", "labels_from"),
        ),
        OptionGroup(
            "Options for the sandbox",
            'waggle race "fix the query" --agent claude --env PGHOST --port 5432',
            ("writable", "readable", "env", "port", "network", "sandbox", "no_box"),
        ),
    ),
}  # fmt: skip
"""The sections of the help of each command that has too many options for one list."""
TOPIC_NAMES = (*TOPICS, *GUIDES, "all", "exit-codes")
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
    if name in GUIDES:
        _write_guide(formatter, GUIDES[name])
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


def write_example(formatter: click.HelpFormatter, example: str) -> None:
    """Write the command line `example` without rewrapping it, so that it can be copied."""
    formatter.write_paragraph()
    formatter.write_text("Example:")
    for line in example.splitlines():
        formatter.write(f"{' ' * formatter.current_indent}  {line}\n")


def _write_guide(formatter: click.HelpFormatter, guide: Guide) -> None:
    formatter.write_text("\n\n".join(guide.paragraphs))
    write_example(formatter, guide.example)
    formatter.write_paragraph()
    formatter.write_text(f"The manual has more, in {guide.page}.")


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
