r"""Parses and formats task lines: `[seq:143] [depends:142] [agent:deploy] push to staging`. Pure.

Attributes come first and are percent-encoded where necessary (RFC 3986, section 2.1). The title
follows Markdown's rules: a backslash escapes punctuation, and is literal anywhere else. Invisible
characters are written as in `\u{a}`.
"""

from __future__ import annotations

import re
from typing import cast, get_args
from urllib.parse import quote, unquote

from msgspec import Struct, structs

from waggle.base.utils.clock import SAMPLES_MAX
from waggle.core.state.task_entries import INDEPENDENT_ATTEMPTS_MAX, State, TaskAdd
from waggle.workqueue.taskfile.tag_spellings import (
    AS_TITLE_HINT,
    ATTRIBUTE_NAMES,
    VALUE_PATTERN,
    describe_unknown_attribute,
    explain_near_miss,
    iter_leading_tags,
    read_tag,
    remove_tags,
)
from waggle.workqueue.taskfile.term_tags import (
    EXPLAIN_TAG,
    TERM_NAMES,
    TERM_TAG_START,
    describe_refused_terms,
    format_term_tag,
    split_term_tag,
)

UNESCAPED_CHARS = "/@+~:"
"""Characters that are not percent-encoded in attributes, besides letters, digits and `_.-`."""
_ATTRIBUTE = re.compile(
    rf"\[\s*(?:([A-Za-z]+)\s*:(?!//)\s*{VALUE_PATTERN}|(cycle|answer))\](?!\()\s*"
)
_BULLET = re.compile(r"\s*(?:(?:[-*+]|\d{1,9}[.)])\s+)+")
_CHECKBOX = re.compile(r"\[([^\w\[\]]?|[xX])\](?:\s+|$|(?<=\[[ xX]\])(?=\w))")
_STATE_KEYWORD = re.compile(r"(TODO|DONE)\b:?\s*(?=\[\s*seq\s*:)", re.IGNORECASE)
"""Keywords that people write before a task instead of a checkbox."""
_CHECKBOX_STATES: dict[str, State] = {
    "": "open", " ": "open", "/": "open", "x": "done", "✓": "done", "✔": "done", "-": "dropped",
}  # fmt: skip
DONE_MARK = re.compile(
    r"~~.+~~|DONE\b.+|[\u2705\u2714\u2713\u2611].+|.+\s[\u2705\u2714\u2713\u2611]\ufe0f?"
    r"|(?i:[(\[*]*(?:done|completed|finished)[)\]*:]+ .+"
    r"|.+(?:[(\[]|\s[\u2013\u2014-]+ |\s@)\**(?:done|completed?|finished)\b"
    r"(?:,? (?:on |in )?v?\d[\w./-]*)?[*!.)\]]*)"
)
"""Matches a title that is struck out, or marked as done without a checkbox."""
_PLACEHOLDER = re.compile(
    r"|na|tbd|(?:currently)?(?:none|nothing|empty|no(?:active|open|blocked)?(?:tasks|items|blockers))"
    r"(?:here)?(?:yet|currently|rightnow|fornow|atthemoment)?"
)
_MARKUP = re.compile(
    r"(?<!`)(`+)(?!`).+?(?<!`)\1(?!`)"  # code spans, in which a backslash is literal
    r"|\\u\{([0-9a-f]{1,6})\}|\\([!-/:-@\[-`{-~])"
)
_LIVE_MARKUP = re.compile(r"<(?=[A-Za-z/!?])|!(?=\[)")
LOOKS_DONE_REASON = (
    "it has no checkbox, but its text makes the task look done. If it is done, start the line "
    "with [x]. If it is not done, start it with [ ]"
)
FIXED_TAGS_REASON = (
    "[answer], [lead:...], [check:...], [schema:...], [explain], [vote-on:...] and "
    "[attempts:...] cannot be changed on an existing task by editing its line"
)
TERMS_EDIT_HINT = (
    "Until the task has started, you can also change [answer], [lead:...] and [attempts:...] with "
    "a command such as `waggle task edit "
    "{task} --answer`"
)
NO_BULLET_REASON = "it has no bullet, so it is kept as a note; start it with `- ` to make it a task"


class LineError(ValueError):
    """An invalid line. The message is meant for the line's author."""


class QueueLine(Struct, frozen=True, kw_only=True):
    """The content of a task line."""

    seq: str = ""
    """An existing task's number, or a label that other new lines refer to; may be empty."""
    title: str
    """Empty if the line only sets the state of an existing task."""
    depends: tuple[str, ...] = ()
    """The numbers of other lines, sorted."""
    agent: str = ""
    """The agent that works on it."""
    priority: int | None = None
    labels: tuple[str, ...] = ()
    state: State = "open"
    tests: tuple[str, ...] = ()
    """Test commands, which only a new task can have."""
    wants_answer: bool = False
    attempts: int = 1
    lead: int = 0
    check: str = ""
    schema: str = ""
    """A JSON Schema, or on a new line also the path of one."""
    wants_reasoning: bool = False
    vote_on: tuple[str, ...] = ()
    """The fields that count, sorted."""
    notes: tuple[str, ...] = ()
    """Read-only annotations added by waggle, such as `conflict:title`."""


def select_lasting_number(seq: str) -> str:
    """Return `seq` if it is a number that its task keeps, or "" if it is only a label."""
    return seq if re.fullmatch(r"[0-9][0-9.]{0,17}", seq) else ""


def starts_with_attribute(text: str) -> bool:
    """Return whether `text` starts with a known task attribute, however it is spelled."""
    if starts_with_exact_attribute(text):
        return True
    # Such a line is then read or reported, and not taken for a note.
    tags = iter_leading_tags(text)
    return any(tag.is_clear or tag.name == "depends" for tag in tags)


def starts_with_exact_attribute(text: str) -> bool:
    """Return whether `text` starts with a task attribute as waggle writes it."""
    text = _STATE_KEYWORD.sub("", text, count=1)
    # A note can start with `[check: the logs]`.
    if TERM_TAG_START.match(text) or EXPLAIN_TAG.match(text):
        return "answer" in _split_attributes(text)[0]
    match = _ATTRIBUTE.match(text)
    return match is not None and (match[1] or match[3]).lower() in ATTRIBUTE_NAMES


def get_bullet_prefix(text: str) -> str:
    """Return the bullet at the start of a list item, with its surrounding spaces."""
    match = _BULLET.match(text)
    return match[0] if match else ""


def has_checkbox(text: str) -> bool:
    return _CHECKBOX.match(text[len(get_bullet_prefix(text)) :]) is not None


def strip_checkbox(text: str) -> str:
    """Return `text` without the checkbox that it starts with, if any."""
    match = _CHECKBOX.match(text)
    return text[match.end() :] if match else text


def extract_title_words(text: str) -> str:
    """Return a line or a title without its bullet, its checkbox and what looks like a tag."""
    if "[" not in text and ":" not in text:
        return text
    return remove_tags(strip_checkbox(text[len(get_bullet_prefix(text)) :]))


def has_near_miss(text: str) -> bool:
    """Return whether the line `text` has a tag that versions up to 0.16.0 took for title text."""
    try:
        earlier_title = parse_line(text, is_exact=True).title
    except LineError:  # Those versions refused it.
        return False
    return _try_parse_title(text) != earlier_title


def is_placeholder(title: str) -> bool:
    """Return whether `title` only fills an empty list, as `(none)` and `Nothing yet` do."""
    text = title.strip("*_ .")
    is_aside = text.startswith("(") and text.find(")") == len(text) - 1
    letters = re.sub(r"[\W_]+", "", text.casefold())
    return is_aside or bool(title and _PLACEHOLDER.fullmatch(letters))


def looks_done(line: QueueLine, source_text: str) -> bool:
    """Return whether a line without a checkbox is struck out or otherwise marked as done."""
    return (
        line.state == "open"
        and not has_checkbox(source_text)
        and DONE_MARK.fullmatch(line.title) is not None
    )


def format_line(line: QueueLine) -> str:
    """Return the text of `line`, without a newline."""
    parts = [f"[seq:{line.seq}]"] if line.seq else []
    if line.depends:
        parts.append(f"[depends:{','.join(line.depends)}]")
    if line.agent:
        parts.append(f"[agent:{quote(line.agent, UNESCAPED_CHARS)}]")
    parts += _format_terms(line)
    if line.priority is not None:
        parts.append(f"[priority:{line.priority}]")
    parts += [f"[label:{quote(label, UNESCAPED_CHARS)}]" for label in line.labels]
    if line.state != "open":
        parts.append(f"[state:{line.state}]")
    parts += [f"[test:{quote(test, UNESCAPED_CHARS + ' =')}]" for test in line.tests]
    parts += [f"[{note}]" for note in line.notes]
    title = _escape_title(line.title)
    if line.wants_answer and EXPLAIN_TAG.match(title):
        title = f"\\{title}"
    return " ".join([*parts, title])


def _format_terms(line: QueueLine) -> list[str]:
    parts = []
    if line.wants_answer:
        parts.append("[answer]")
    if line.lead:
        parts.append(f"[lead:{line.lead}]")
    if line.attempts > 1 or line.lead:
        parts.append(f"[attempts:{line.attempts}]")
    if line.check:
        parts.append(format_term_tag("check", line.check))
    if line.schema:
        parts.append(format_term_tag("schema", line.schema))
    parts += [format_term_tag("vote-on", field) for field in line.vote_on]
    if line.wants_reasoning:
        parts.append("[explain]")
    return parts


def format_legacy_line(line: QueueLine) -> str:
    """Return the text of `line` with the escapes that earlier versions used."""
    title = line.title.replace("\\", "\\\\")
    for char, escape in (("\n", r"\n"), ("\r", r"\r"), ("\t", r"\t")):
        title = title.replace(char, escape)
    escape = "\\" if title[:1] in {" ", "["} else ""
    return format_line(structs.replace(line, title="x"))[:-1] + escape + title


def parse_line(text: str, *, is_exact: bool = False) -> QueueLine:
    """Parse a task line; raise LineError.

    It may start with a bullet, a checkbox or DONE, as in `- [x] [seq:143] push to staging`. If it
    `is_exact`, a near miss of a tag is title text, as in files that versions up to 0.16.0 rendered.
    """
    text = text[len(get_bullet_prefix(text)) :]
    state: State | None = None
    if checkbox := _CHECKBOX.match(text):
        mark = checkbox[1].lower() if checkbox[1].strip() else ""
        if mark not in _CHECKBOX_STATES:
            raise LineError(
                f"[{mark}] is not a valid checkbox: use [ ] for open, [x] for done or [-] for "
                "dropped"
            )
        state, text = _CHECKBOX_STATES[mark], text[checkbox.end() :]
    if keyword := _STATE_KEYWORD.match(text):
        state = "done" if keyword[1].upper() == "DONE" else "open"
        text = text[keyword.end() :]
    attributes, text = _split_attributes(text, is_exact=is_exact)
    is_question = "answer" in attributes or "[answer]" in text
    if is_question and (start := TERM_TAG_START.match(text)) and not split_term_tag(text):
        raise LineError(
            f"[{start[1].lower()}:...] is not closed: balance its quotes and brackets, or write "
            "[ as %5B, ] as %5D and ' as %27"
        )
    if unknown := attributes.keys() - ATTRIBUTE_NAMES - TERM_NAMES - {"explain"}:
        raise LineError(describe_unknown_attribute(min(unknown)))
    for match in _ATTRIBUTE.finditer(_MARKUP.sub("", text)):
        name = (match[1] or match[3]).lower()
        if name in ATTRIBUTE_NAMES and name != "answer":  # `scores[answer]` is ordinary text
            raise LineError(f"[{name}:...] must come before the title; {AS_TITLE_HINT}")
    if text.rstrip().endswith(" [answer]"):
        raise LineError(f"[answer] must come before the title; {AS_TITLE_HINT}")
    if not is_exact and (near_miss := explain_near_miss(text, _MARKUP.sub(" ", text))):
        raise LineError(near_miss)
    return _build_line(attributes, _unescape_title(text.strip()), state)


def _split_attributes(text: str, *, is_exact: bool = True) -> tuple[dict[str, list[str]], str]:
    """Return the values of the attributes at the start of `text` by name, and the rest."""
    attributes, rest = _split_common_attributes(text, is_exact=is_exact)
    if explain := EXPLAIN_TAG.match(rest):
        without_tag = text.removesuffix(rest) + rest[explain.end() :]
        all_attributes, title = _split_common_attributes(without_tag, is_exact=is_exact)
        if "answer" in all_attributes:
            all_attributes.setdefault("explain", [])
            return all_attributes, title
    return attributes, rest


def _split_common_attributes(text: str, *, is_exact: bool) -> tuple[dict[str, list[str]], str]:
    attributes: dict[str, list[str]] = {}
    while attribute := _split_attribute(text, is_exact=is_exact):
        name, value, text = attribute
        attributes.setdefault(name, []).append(value)
    return attributes, text


def _split_attribute(text: str, *, is_exact: bool) -> tuple[str, str, str] | None:
    if TERM_TAG_START.match(text):
        term = split_term_tag(text)
        if term is None or term[2].startswith("("):  # `[schema: v2](URL)` is a link
            return None
        name, value, rest = term
        return name, value, rest.lstrip()
    tag = None if is_exact else read_tag(text)
    if tag and tag.is_clear:
        return tag.name, tag.value, text[len(tag.text) :].lstrip()
    match = _ATTRIBUTE.match(text)
    if match is None:
        return None
    value = unquote((match[2] or "").strip(), errors="replace")
    return (match[1] or match[3]).lower(), value, text[match.end() :]


def _build_line(
    attributes: dict[str, list[str]], title: str, checkbox_state: State | None
) -> QueueLine:
    for name in ("seq", "agent", "priority", "state", "attempts", "check", "lead", "schema"):
        if len(attributes.get(name, ())) > 1:
            raise LineError(f"[{name}:...] appears twice")
    seq = attributes.get("seq", [""])[0].removeprefix("#")
    if not title and not (seq and checkbox_state):
        raise LineError("it has no title")
    state, states = attributes.get("state", [checkbox_state or "open"])[0], get_args(State)
    if state not in states:
        raise LineError(f"[state:{state}] must be one of {', '.join(states)}")
    depends = {
        number for value in attributes.get("depends", ()) for number in _split_numbers(value)
    }
    if "depends" in attributes and not depends:
        raise LineError("[depends:...] is empty")
    _require_valid_question_tags(attributes)
    lead, attempts = _parse_lead_and_attempts(attributes)
    if attempts > 1 and not lead and any(attributes.get("agent", ())):  # a lead can sample one
        raise LineError(
            "[attempts:...] needs several agents, but [agent:...] gives the task to one agent. "
            "Remove one of the two tags"
        )
    return QueueLine(
        wants_answer="answer" in attributes,
        attempts=attempts,
        lead=lead,
        check=attributes.get("check", [""])[0],
        schema=attributes.get("schema", [""])[0],
        wants_reasoning="explain" in attributes,
        vote_on=tuple(sorted(set(attributes.get("vote-on", ())))),
        seq=seq,
        title=title,
        depends=tuple(sorted(depends)),
        agent=attributes.get("agent", [""])[0],
        priority=_parse_priority(attributes["priority"][0]) if "priority" in attributes else None,
        labels=tuple(sorted(set(attributes.get("label", ())))),
        state=cast("State", state),
        tests=tuple(attributes.get("test", ())),
    )


def _require_valid_question_tags(attributes: dict[str, list[str]]) -> None:
    if any(attributes.get("answer", ())):
        raise LineError("[answer] takes no value")
    if attributes.get("explain"):
        raise LineError(f"[explain] takes no value; {AS_TITLE_HINT}")
    if "vote-on" in attributes and "schema" not in attributes:
        raise LineError(
            "[vote-on:...] names a field of the answer, so the line also needs a [schema:...] "
            "that defines that field"
        )
    if "answer" in attributes and "test" in attributes:
        raise LineError(
            "[test:...] applies to a code change, but [answer] asks for an answer in text. Remove "
            "one of the two tags"
        )


def _split_numbers(text: str) -> list[str]:
    return [number.removeprefix("#") for number in re.split(r"[\s,;]+", text) if number.strip("#")]


def _parse_priority(text: str) -> int:
    if not (len(text) == 1 and text in "0123456789"):
        raise LineError(f"[priority:{text}] must be a number from 0 (most urgent) to 9")
    return int(text)


def _parse_lead_and_attempts(attributes: dict[str, list[str]]) -> tuple[int, int]:
    """Return the lead and the attempts that the line's task gets, including their defaults."""
    if not attributes.keys() & TERM_NAMES:
        return 0, _parse_count(attributes, "attempts", INDEPENDENT_ATTEMPTS_MAX) or 1
    from waggle.core.state.question_terms import TermsError, apply_terms  # slow to load

    for name in sorted(TERM_NAMES):
        if not all(value.strip() for value in attributes.get(name, ())):
            raise LineError(f"[{name}:...] is empty")
    try:
        body = apply_terms(
            TaskAdd(title="question", wants_answer="answer" in attributes),
            lead=_parse_count(attributes, "lead", SAMPLES_MAX),
            attempts=_parse_count(attributes, "attempts", SAMPLES_MAX),
            schema=attributes.get("schema", [""])[0],
            check=attributes["check"][0] if "check" in attributes else None,
        )
    except TermsError as error:
        raise LineError(describe_refused_terms(error)) from error
    return body.lead, body.attempts


def _parse_count(attributes: dict[str, list[str]], name: str, maximum: int) -> int | None:
    if name not in attributes:
        return None
    text = attributes[name][0]
    if not (re.fullmatch("[0-9]{1,4}", text) and 1 <= int(text) <= maximum):
        raise LineError(f"[{name}:{text}] must be a number from 1 to {maximum}")
    return int(text)


def _escape_title(title: str) -> str:
    """Return `title` as one line that parses back to it, escaped only if necessary."""
    # An unclosed term is a valid title alone, but not after `[answer]`.
    is_unclosed_term = TERM_TAG_START.match(title) and not split_term_tag(title)
    is_plain = title.isprintable() and not (_has_live_markup(title) or is_unclosed_term)
    if is_plain and _try_parse_title(title) == title:
        return title
    text = "".join(
        f"\\{char}" if char in "\\`[<" else char if char.isprintable() else f"\\u{{{ord(char):x}}}"
        for char in title
    )
    text = re.sub(r"^(?=[({])", r"\\", text)
    text = re.sub(r"^ | $", r"\\u{20}", text)
    return re.sub(r"^(\d*)([-*+.)])", r"\1\\\2", text)


def _has_live_markup(title: str) -> bool:
    """Return whether a Markdown viewer would find HTML or an image in `title`."""
    # A backtick in a link's target does not start a code span.
    outside_code = title if "](" in title else _MARKUP.sub(" ", title)
    return _LIVE_MARKUP.search(outside_code) is not None


def escape_live_markup(text: str) -> str:
    """Turn the HTML and images in Markdown `text` into plain text, for display only."""
    return _LIVE_MARKUP.sub(lambda match: "&lt;" if match[0] == "<" else "&#33;", text)


def _try_parse_title(text: str) -> str | None:
    """Return the title that `text` parses to as a whole line, or None if it is invalid."""
    try:
        return parse_line(text).title
    except LineError:  # The caller then escapes it.
        return None


def _unescape_title(text: str) -> str:
    """Resolve the Markdown escapes in a title."""

    def replace_escape(match: re.Match[str]) -> str:
        if match[2]:
            code = int(match[2], 16)
            char = chr(code) if code <= 0x10FFFF and not 0xD800 <= code < 0xE000 else "x"
            return match[0] if char.isprintable() and char != " " else char
        return match[3] or match[0]

    return _MARKUP.sub(replace_escape, text)
