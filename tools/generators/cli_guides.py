"""The paragraphs of commands' help that the CLI reference omits, or replaces with links.

`waggle help` has to stand alone, so it sums up rules that the manual explains on other pages.
"""

from __future__ import annotations

from waggle.interfaces.commands.operation import AnyOperation

_REVIEW = "../how-to/review-candidates.md"
_MACHINES = "../how-to/several-machines.md"
_STATE = "../how-to/shared-state.md"
_RUN_ONCE = "../how-to/run-once.md"
_GUIDES: dict[str, tuple[str, dict[str, str]]] = {
    "race": (
        "The agents work in parallel.",
        {
            "Your first race": "../tutorial/first-race.md",
            "the reviewer": "reviewers-and-judges.md#the-reviewer-of-a-race",
            "answers": "task-rules.md#answers",
        },
    ),
    "web": ("The web UI shows", {"Use the web UI": f"{_REVIEW}#use-the-web-ui"}),
    "question": ("For candidates that pass", {"Break a tie": f"{_REVIEW}#break-a-tie"}),
    "try": (
        "Each candidate runs",
        {"Try candidates": f"{_REVIEW}#try-candidates-in-the-browser"},
    ),
    "plan": ("With --rounds", {"Goals": "../how-to/goals-and-routines.md"}),
    "task edit": (
        "Values that other agents wrote",
        {
            "Editing a task": "queue-rules.md#editing-a-task",
            "editing its terms": "task-rules.md#editing-the-terms",
            "conflicts": f"{_STATE}#share-tasks-and-facts",
        },
    ),
    "task done": (
        "On a question",
        {"the rule for questions": "task-rules.md#agents-that-you-start-yourself"},
    ),
    "import": (
        "Reads Markdown lists",
        {"Import tasks": "../how-to/import-tasks.md", "routines": "../how-to/routines.md"},
    ),
    "work": (
        "Workers on all devices",
        {
            "Queue rules": "queue-rules.md",
            "forges": "forges.md",
            "effects": f"{_RUN_ONCE}#deploy-from-the-queue",
            "goals": "goal-rules.md",
            "routines": "routine-rules.md",
        },
    ),
    "next": (
        "The integration branch",
        {
            "The merge queue": "../concepts/merge-queue.md",
            "its branches": "refs-and-files.md#refs-in-a-clone",
        },
    ),
    "land": ("The branch moves", {"Landing": "queue-rules.md#landing"}),
    "forge init": (
        "This detects the forge",
        {
            "Your first pull request": "../tutorial/first-pull-request.md",
            "tokens": "forges.md#tokens",
        },
    ),
    "forge sync": ("This polls the forge", {"Rounds": "forges.md#rounds"}),
    "sync": ("Sends this device's log", {"Logs and sync": "../concepts/logs-and-sync.md"}),
    "up": ("New entries are sent", {"Sync continuously": f"{_MACHINES}#sync-continuously"}),
    "members invite": (
        "`waggle work` in any clone",
        {"Invite workers": f"{_MACHINES}#invite-workers"},
    ),
    "members archive": ("Syncs, and then", {"The archive": "refs-and-files.md#the-archive"}),
    "share": ("Edits are merged", {"Shared files": f"{_STATE}#shared-files"}),
    "join": ("The membership lasts", {"Members": f"{_STATE}#members-and-heartbeats"}),
    "task take": ("Other agents can see", {"Claims": f"{_STATE}#claims"}),
    "render": (
        "These files are for agents",
        {"Keep tasks in Markdown": f"{_STATE}#keep-tasks-in-markdown"},
    ),
    "mcp": ("The server offers", {"MCP server": "mcp.md"}),
    "once": ("Repeating the call", {"Run once": _RUN_ONCE}),
    "lock": ("The command gets", {"its limits": f"{_RUN_ONCE}#limits"}),
    "effects approve": ("If the effect gets", {"Send an answer": f"{_RUN_ONCE}#send-an-answer"}),
    "services": (
        "Shows every command",
        {
            "the example": "../how-to/test-an-application.md#run-a-service-with-docker-compose",
            "the rules": "services.md#outside-the-sandbox",
        },
    ),
}
"""For each command, how the paragraph starts, and the pages that cover it by their link text."""
_PREVIEWS = {
    "choose": "Explains why",
    "show": "For a task, lists",
    "transcript": "Includes the model's",
    "task show": "Includes its fields",
    "members": "Shows how much",
    "files": "Also reports",
    "prime": "Lists its claimed",
    "fact get": "Includes who",
    "demo": "A vote keeps",
    "bug": "The report lists",
    "stats": "Counts them",
}
"""How the paragraphs start that only say what a command prints, which running it shows."""


def list_linked_paragraphs(operation: AnyOperation) -> list[str]:
    """Return the help of `operation`, with links in place of what other pages explain."""
    if operation.name in _PREVIEWS:
        return _omit_paragraph(operation, _PREVIEWS[operation.name])
    if operation.name not in _GUIDES:
        return operation.help_paragraphs
    opening, pages = _GUIDES[operation.name]
    summary, *details = _omit_paragraph(operation, opening)
    *links, last_link = [f"[{text}]({address})" for text, address in pages.items()]
    listed = f"{', '.join(links)} and {last_link}" if links else last_link
    return [f"{summary} See {listed}.", *details]


def _omit_paragraph(operation: AnyOperation, opening: str) -> list[str]:
    """Return the help of `operation` without the paragraph that starts with `opening`."""
    kept = [text for text in operation.help_paragraphs if not text.startswith(opening)]
    if kept == operation.help_paragraphs:
        raise LookupError(f"no paragraph of `{operation.name}` starts with {opening!r}")
    return kept
