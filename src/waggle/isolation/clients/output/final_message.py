"""An agent's final message: finding its marked parts and questions.

Everything here is pure. The text was written by an agent and is untrusted.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from waggle.base.utils.terminal_codes import strip_terminal_codes
from waggle.base.utils.text import WORD_CHARS_MAX, replace_control_chars
from waggle.core.votes.markers import ANSWER_LINE, FENCE, MARKER_LINE, enumerate_outside_fences

QUESTION_MARKER = "QUESTION:"
CHANGES_MARKER = "CHANGED THIS TIME:"
COMMIT_MARKER = "COMMIT MESSAGE:"
FOLLOW_UP_MARKER = "FOLLOW-UP:"
MESSAGE_CHARS_MAX = 64 * 1024
WHOLE_MESSAGE_CHARS_MAX = 1024 * 1024
PLAIN_LINES_MAX = 400
"""The final message of a command that prints plain text is at most its last lines."""
ASKING_LINES_MAX = 30
"""A question without a marker must be in this many last lines of prose."""
LINE_CHARS_MAX = 2000
"""Only the end of a longer line is searched for a question without a marker."""
CUT_MARK = " [...] "

_QUESTION_LINE = re.compile(MARKER_LINE % "QUESTION")
_COMMIT_LINE = re.compile(MARKER_LINE % "COMMIT MESSAGE")
_CHANGE_SUMMARY = re.compile(
    rf"(?ms)^[#*_ ]*{CHANGES_MARKER}[*_]*\s*(.*?)(?=\n\n|^\W{{0,20}}COMMIT MESSAGE|\Z)"
)
_BULLET = r"(?:[-*+]|\d+[.)]) +"
_FOLLOW_UP_LINE = re.compile(
    rf" {{0,3}}(?:#+ |{_BULLET})?(?P<emphasis>[*_`]{{0,3}})FOLLOW[- \u2011]?UPS?[*_`]{{0,3}}:"
)
_LIST_ITEM = re.compile(rf" *{_BULLET}")
_OTHER_MARKER = re.compile(r"[\W\d_]*([A-Z][A-Z -]+[*_`]*:|APPROVE|REJECT)")
_NOTHING = re.compile(
    r"\W*((none|no|n/?a|no questions?|no follow-ups?|nothing)( needed)?\W*)?", re.IGNORECASE
)
_CODE_OR_URL = re.compile(r"`[^`]*`|\b\w+://\S*[^\s?.,)]")
_URL_WITH_QUESTION_MARK = re.compile(r"\b\w+://\S*\?(?!\S)")
_NOT_PROSE = re.compile(
    r"\s*(>|\$ |#!|//|\?\?|@@|[\w.]*(error|exception|warning|fatal)\b[^:]{0,20}:)", re.IGNORECASE
)
_SENTENCE_END = re.compile(r"(?<=[.!?])[*_)]*\s+(?![a-z])|(?<=[\u3002\uff1f])")
_QUESTION_END = re.compile(r"[\w)\"'%$\u20ac*] ?\?[!?]*[*_)]*$|[\uff1f\u061f]$")
_INTERROGATIVE = re.compile(
    r"\W*(which|what|where|when|who|why|how|should|shall|do|does|did|is|are|can|could|would|will"
    r"|may|must)\s[^?]*\w[^?]*\?[*_)]*(\s|$)",
    re.IGNORECASE,
)
_CODE_SIGNS = re.compile(r"[={}\\|^]|\w\(|::|->|\w: [A-Z]\w*\?$")
_REQUEST = re.compile(
    r"\bplease (clarify|specify|confirm|advise|tell me|choose|decide)\b"
    r"|\b(let me know|tell me) (which|whether|what|how|where)\b"
    r"|\bI need (to know|you to (clarify|specify|confirm|choose|decide)"
    r"|(a |your |some )?(clarification|decision))\b",
    re.IGNORECASE,
)
_COURTESY = re.compile(
    r"\b(anything|something) (else|more|further)\b|\bwhat else\b"
    r"|\bany (other |more |further )?(questions|feedback|thoughts)\b"
    r"|\b(how|what) (else )?(can|may) I (help|assist|do for)\b"
    r"|\b(does|did|do) (that|this|it|these) "
    r"(help|make sense|answer|work for you|(look|sound) \w+\?)"
    r"|^\W*(sounds? good|makes? sense|looks? good|all good|ok(ay)?|right|what'?s next)\W*$"
    r"|\b(need|like|want) (any )?(more|further|other|additional) (help|assistance|changes)\b"
    r"|\blet me know (what you think|how it goes)\b|\bwhat do you think\?",
    re.IGNORECASE,
)
_OFFER = re.compile(
    r"\b(would you like|want) me to\b|\b(should|shall|can) I (also|now|commit|push|open)\b",
    re.IGNORECASE,
)


def truncate_middle(text: str, chars_max: int) -> str:
    """Return `text` with the words in its middle left out if it is longer than `chars_max`."""
    if len(text) <= chars_max:
        return text
    half = (chars_max - len(CUT_MARK)) // 2
    cut_word = rf"\S{{0,{WORD_CHARS_MAX}}}"
    start = re.sub(rf"\s{cut_word}\Z", "", text[:half])
    end = re.sub(rf"\A{cut_word}\s", "", text[-half:])
    return f"{start}{CUT_MARK}{end}"


def strip_terminal_controls(text: str) -> str:
    """Return `text` with its line breaks, but without anything that could control a terminal."""
    lines = strip_terminal_codes(text).splitlines()
    return "\n".join(replace_control_chars(line).rstrip() for line in lines).strip()


def drop_echoed_lines(message: str, prompt: str) -> str:
    """Return `message` without the lines that only repeat a line of `prompt`."""
    echoed = {line.strip() for line in prompt.splitlines() if not FENCE.match(line)} - {""}
    if "```" in prompt:  # only the whole prompt shows which code fences are its own
        message = message.replace(strip_terminal_controls(prompt), "")
    return "\n".join(line for line in message.split("\n") if line.strip() not in echoed).strip()


def find_unechoed_commit_message(message: str, prompt: str) -> str:
    """Return the commit message in `message`, from an agent that may have echoed its `prompt`.

    The agent's own block is read as it is, since it may well repeat the task's title.
    """
    lines = [line.strip() for line in message.split("\n") if line.strip()]
    starts = [index for index, line in enumerate(lines) if _COMMIT_LINE.match(line)]
    if not starts:
        return ""
    start = starts[-1]
    prompt_lines = [line.strip() for line in prompt.splitlines() if line.strip()]
    marker_with_neighbors = "\n".join(lines[max(start - 1, 0) : start + 2])
    starts_in_echo = marker_with_neighbors in "\n".join(prompt_lines)
    # No commit message has the line of waggle's instructions that asks for one.
    ends_in_echo = any(COMMIT_MARKER in line for line in lines[start + 1 :] if line in prompt_lines)
    if starts_in_echo or ends_in_echo:
        message = drop_echoed_lines(message, prompt)
    return find_commit_message(message)


def find_marked_question(message: str) -> str:
    """Return everything after the first `QUESTION:` that starts a line outside a code block."""
    lines = remove_follow_ups(message).split("\n")
    for index, line in enumerate_outside_fences(lines):
        if marker := _QUESTION_LINE.match(line):
            first_line = line[marker.end() :].strip()
            question = "\n".join([first_line, *lines[index + 1 :]]).strip()
            if not _NOTHING.fullmatch(first_line or question):
                return question
    return ""


def split_follow_ups(message: str) -> tuple[str, tuple[str, ...]]:
    """Return `message` without its `FOLLOW-UP:` lines outside code blocks, and their texts.

    An indented line continues a follow-up, and a marker without a text can head a list of them.
    """
    lines = message.split("\n")
    prose = dict(enumerate_outside_fences(lines))
    kept: list[str] = []
    texts: list[str] = []
    is_open = heads_list = False
    for index, line in enumerate(lines):
        if is_open and not line and kept[-1:] == [""]:
            kept.pop()  # the follow-ups were a paragraph of their own
        can_continue = is_open and index in prose and not _OTHER_MARKER.match(line)
        if index in prose and (marker := _FOLLOW_UP_LINE.match(line)):
            texts.append(_read_follow_up(marker))
            is_open = True
            heads_list = not texts[-1]
        elif can_continue and heads_list and (bullet := _LIST_ITEM.match(line)):
            texts.append(line[bullet.end() :].strip())
        elif can_continue and (line.startswith("  ") or (line and not texts[-1])):
            texts[-1] = f"{texts[-1]} {line.strip()}".strip()
        else:
            kept.append(line)
            is_open = can_continue and not texts[-1]
    follow_ups = dict.fromkeys(text for text in texts if not _NOTHING.fullmatch(text))
    return "\n".join(kept).strip("\n"), tuple(follow_ups)


def remove_follow_ups(message: str) -> str:
    """Return `message` without its follow-ups."""
    return split_follow_ups(message)[0]


def _read_follow_up(marker: re.Match[str]) -> str:
    """Return the text after `marker`, without the end of an emphasis that the marker opened."""
    text = marker.string[marker.end() :].rstrip()
    closing = marker["emphasis"][::-1]
    if marker[0].endswith(f"{closing}:"):
        return text.strip()
    if text.startswith(closing):
        return text.removeprefix(closing).strip()
    return text.removesuffix(closing).strip()


def find_change_summary(message: str) -> str:
    """Return the last paragraph that starts with `CHANGES_MARKER`, without it, or ""."""
    return "".join(_CHANGE_SUMMARY.findall(remove_follow_ups(message))[-1:]).strip()


def find_report(message: str) -> tuple[str, tuple[str, ...]]:
    """Return `message` without the marked parts that are stored separately, and its follow-ups."""
    message, follow_ups = split_follow_ups(message)
    message, block = _split_commit_block(message)
    lines = _CHANGE_SUMMARY.sub("", message).split("\n")
    for index, line in list(enumerate_outside_fences(lines)):
        if marker := ANSWER_LINE.match(line):
            lines[index] = line[marker.end() :].lstrip()
        elif marker := _QUESTION_LINE.match(line):
            if marker.end() == len(line) or find_marked_question(line):
                del lines[index:]
                break
            lines[index] = ""
    report = re.sub(r"\n{3,}", "\n\n", "\n".join(lines)).strip().removesuffix("\n---").rstrip()
    has_words = re.search(r"\w", report)  # an echoed part of a prompt leaves its code fences
    return report if has_words else "", follow_ups + split_follow_ups(block)[1]


def join_reports(messages: Sequence[str]) -> tuple[str, tuple[str, ...]]:
    """Return what `find_report` finds in all `messages`, as one report and its follow-ups."""
    paragraphs: list[str] = []
    follow_ups: list[str] = []
    for report, suggested in map(find_report, messages):
        paragraphs.append(report)
        follow_ups += suggested
    return "\n\n".join(filter(None, dict.fromkeys(paragraphs))), tuple(follow_ups)


def contains_question(message: str, *, has_work: bool = False) -> bool:
    """Return whether `message` asks its reader for something, other than out of courtesy.

    If the agent `has_work` to show, an offer to do more is a courtesy too.
    """
    lines = [line for _, line in enumerate_outside_fences(message.split("\n")) if line.strip()]
    for line in lines[-ASKING_LINES_MAX:]:
        if _NOT_PROSE.match(line):
            continue
        # A question mark that ends a URL may belong to it: then the wording has to ask as well.
        prose = _URL_WITH_QUESTION_MARK.sub("{url}?", line[-LINE_CHARS_MAX:])
        for sentence in _SENTENCE_END.split(_CODE_OR_URL.sub("it", prose)):
            is_courtesy = _is_courtesy(sentence) or (has_work and _OFFER.search(sentence))
            if not is_courtesy and _is_question(sentence.strip()):
                return True
    return False


def _is_courtesy(sentence: str) -> bool:
    offers_choice = re.search(r"\bor (something|anything) else\b", sentence, re.IGNORECASE)
    return bool(_COURTESY.search(sentence)) and not offers_choice


def _is_question(sentence: str) -> bool:
    if _INTERROGATIVE.match(sentence) or _REQUEST.search(sentence):
        return True
    is_prose = " " in sentence or not sentence.isascii()
    return is_prose and bool(_QUESTION_END.search(sentence)) and not _CODE_SIGNS.search(sentence)


def find_commit_message(message: str) -> str:
    """Return the text of the last `COMMIT MESSAGE:` block in `message`, or "" if it has none."""
    _, block = _split_commit_block(remove_follow_ups(message))
    return re.sub(r"\A`([^`\n]+)`$", r"\1", remove_follow_ups(block), flags=re.MULTILINE)


def _split_commit_block(message: str) -> tuple[str, str]:
    """Return `message` without its last `COMMIT MESSAGE:` block, and the text of that block.

    The block ends with its code fence if it is in one, else at a question or the message's end.
    """
    lines = message.split("\n")
    starts = [index for index, line in enumerate(lines) if _COMMIT_LINE.match(line)]
    if not starts:
        return message, ""
    start = starts[-1]
    before = lines[:start]
    is_fenced = start not in dict(enumerate_outside_fences(lines))
    if is_fenced:
        del before[max(index for index, line in enumerate(lines[:start]) if FENCE.match(line))]
    first_line = _COMMIT_LINE.sub("", lines[start], count=1).strip()
    block = "\n".join([first_line, *lines[start + 1 :]]).strip().split("\n")
    if not is_fenced and FENCE.match(block[0]):
        block, is_fenced = block[1:], True
    end_pattern = FENCE if is_fenced else _QUESTION_LINE
    end = next((index for index, line in enumerate(block) if end_pattern.match(line)), len(block))
    paragraphs = "\n".join(block[:end]).strip().split("\n\n")
    if len(paragraphs) > 1 and not is_fenced and _is_sign_off(paragraphs[-1]):
        del paragraphs[-1]
    after = block[end + 1 :] if is_fenced else block[end:]
    return "\n".join(before + after), "\n\n".join(paragraphs)


def _is_sign_off(paragraph: str) -> bool:
    """Return whether `paragraph` addresses the reader instead of describing the change."""
    is_polite = _COURTESY.search(paragraph) or _OFFER.search(paragraph)
    return paragraph.lower().startswith("let me know") or bool(is_polite and "?" in paragraph)
