"""The words that task tools and trackers use for statuses, priorities, fields and tests."""

from __future__ import annotations

import re
from collections.abc import Mapping

from waggle.workqueue.taskfile.formats.model import Status
from waggle.workqueue.taskfile.headings import SectionKind

_WORDS_BY_STATUS: dict[Status, str] = {
    "open": "open todo new pending backlog triage ready reopened planned notstarted unstarted "
    "selectedfordevelopment",
    "started": "inprogress started doing active wip hooked review inreview codereview",
    "blocked": "blocked",
    "deferred": "deferred onhold paused icebox draft",
    "done": "done closed complete completed resolved finished fixed shipped released",
    "cancelled": "cancelled canceled dropped wontdo wontfix duplicate rejected declined obsolete "
    "notplanned cannotreproduce invalid skipped",
}
_STATUSES = {word: status for status, words in _WORDS_BY_STATUS.items() for word in words.split()}
STATUS_BY_SECTION: Mapping[SectionKind, Status] = {
    "done": "done", "dropped": "cancelled", "deferred": "deferred", "blocked": "blocked",
}  # fmt: skip
"""The status that an open item gets from its heading."""
_WORDS_BY_PRIORITY = {
    1: "highest urgent critical blocker p0",
    3: "high major p1",
    5: "medium normal p2",
    7: "low minor p3",
    9: "lowest trivial p4",
}
_PRIORITIES = {word: rank for rank, words in _WORDS_BY_PRIORITY.items() for word in words.split()}
TEST_WORD = re.compile(
    r"(?<![a-z])(?:tests?|(?:failing|write) specs?)(?![a-z])|^\W*red\b", re.IGNORECASE
)
EXPECTS_FAILURE = re.compile(
    r"\bfailing (?:\S+ ){0,3}(?:tests?|specs?)\b|\btests?[- ](?:\w+ ){0,3}first\b(?![- ](?!and)\w)"
    r"|\bTDD\b|\btest-driven\b|[(\[]red[)\]]|^\W*red\W*[:(-]|\b(?:be|are|is|stays?|go) red\b"
    r"|\bred (?:phase|tests?|until|first)\b|\bexpect\w*\W+(?:\w+ ){0,2}fail(?:s|ure)?\W*$"
    r"|(?:\b(?:it|they|these|tests?|which|that|and) |[(,;:\u2013\u2014-] ?\W{0,2})"
    r"(?:(?:must|should|shall|will|ha(?:s|ve) to|needs? to|(?:\w+ )?expected to) )?fails?\W*$"
    r"|\b(?:fail(?:s|ing)?|\w*n.t pass)\W+(?:until|before|(?:at )?first|initially|for now|yet"
    r"|today|(?:on|against) (?:the )?(?:unfixed|current))\b|\bmust fail\W*[.;)]"
    r"|\bbefore (?:\w+ ){0,2}(?:implement|(?:code|fix)\b)",
    re.IGNORECASE | re.MULTILINE,
)
"""Says that a test fails for now, unlike `a wrong password must fail with 401`."""
_FIELD = re.compile(r"[^\w`]{0,6}([^\W\d][\w ]{1,24}?)(?:[*_]*:|\*\* +[=\u2013\u2014-])(?!//)")
_CHANGE_TYPES = frozenset({"fix", "feat", "chore", "docs", "bug", "todo", "refactor", "perf"})
"""Words that start a task in the way that a name starts a field."""
FIELD_NAMES = frozenset({
    "status", "state", "goal", "objective", "description", "summary", "details", "estimate",
    "effort", "size", "points", "storypoints", "complexity", "duration", "time", "estimatedtime",
    "priority", "owner", "assignee", "assignedto", "due", "duedate", "deadline", "needs", "file",
    "depends", "dependson", "dependencies", "blockedby", "prerequisites", "requires", "files",
    "acceptance", "acceptancecriteria", "donewhen", "deliverables", "type", "labels", "tags", "id",
    "title", "why", "what", "how", "risk", "done", "completed", "modify",
})  # fmt: skip
"""The normalized names of the fields that plans commonly give a task."""
_STATUS_LINE = re.compile(
    r"^[^\w\n]*(?:x\] \W*)?(?:(?:status|state)[*_]*[:|][*_ ]*(?P<text>[^\n(|,.]+)"
    r"|(?:done|completed|finished)[*_]*:[*_ ]*(?:yes|true|\u2705|\d{4}-))",
    re.IGNORECASE | re.MULTILINE,
)


def normalize_word(text: str) -> str:
    """Drop letter case, spaces and punctuation, so that `To Do` equals `to-do`."""
    return re.sub(r"[\W_]+", "", text.casefold())


def parse_status(text: str) -> Status:
    """Return the status that `text` names. A task without one is open."""
    return _STATUSES.get(normalize_word(text), "unknown") if text.strip() else "open"


def parse_field_name(text: str) -> str:
    """Return the normalized name of a field such as `**Due date**: May`, or "" for other text."""
    name = normalize_word(match[1]) if (match := _FIELD.match(text)) else ""
    return "" if name in _CHANGE_TYPES else name


def parse_stated_status(details: str) -> tuple[Status, str]:
    """Return the status in a field such as `Status: Done in May`, and the field's text."""
    match = _STATUS_LINE.search(details)
    text = (match["text"] or "done").strip("*_ ") if match else ""
    words = re.findall(r"(?!x\])\w+", text)
    statuses = (parse_status(" ".join(words[:count])) for count in (3, 2, 1))
    status: Status = next((status for status in statuses if status != "unknown"), "unknown")
    is_ticked = re.search(r"[\u2705\u2714\u2713]|\[[xX]\]", text)
    return "done" if is_ticked and (not words or status == "unknown") else status, text


def parse_priority(text: str) -> int | None:
    """Return waggle's priority for a word such as `High`, or None if it names none."""
    return _PRIORITIES.get(normalize_word(text))
