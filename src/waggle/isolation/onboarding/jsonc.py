"""Edit JSON text in place, using the positions of its members instead of re-serializing it.

Comments and trailing commas are supported, as in
https://code.visualstudio.com/docs/languages/json#_json-with-comments. An edit preserves everything
else byte for byte: members, their order, numbers, comments, indentation and line endings.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from typing import Any

from msgspec import Struct

from waggle.base.utils.parsing import (
    parse_nested,
)
from waggle.isolation.onboarding.managed_blocks import (
    EditResult,
    UnsafeEditError,
    detect_line_ending,
)

WHITESPACE = " \t\r\n"
# An unclosed string or comment extends to the end; rescanning it would take quadratic time.
_STRING = r'("(?:[^"\\]++|\\.)*+(?:"|\Z))'
_COMMENT = re.compile(_STRING + r"|//[^\r\n]*|/\*.*?(?:\*/|\Z)", re.DOTALL)
_TRAILING_COMMA = re.compile(_STRING + r"|,(?=[ \t\r\n]*[}\]])", re.DOTALL)


def _reject_constant(name: str) -> None:
    raise ValueError(f"{name} is not valid JSON")


# Numbers keep their original spelling, because they are only compared.
_decoder = json.JSONDecoder(
    parse_int=lambda text: ("number", text),
    parse_float=lambda text: ("number", text),
    parse_constant=_reject_constant,
)


class JsonMember(Struct, frozen=True):
    """The position of an object member in the text."""

    key: str
    start: int
    value_start: int
    end: int


class JsonObject(Struct, frozen=True):
    """The position of an object's content between its braces, and its members."""

    content_start: int
    content_end: int
    members: tuple[JsonMember, ...]

    def find_member(self, key: str) -> JsonMember | None:
        """Return the member called `key`, or None. Raise UnsafeEditError if it is duplicated."""
        matches = [member for member in self.members if member.key == key]
        if len(matches) > 1:
            raise UnsafeEditError(f"it contains the key {key!r} twice")
        return matches[0] if matches else None


class JsonDocument:
    """A parsed JSON text, with equally long copies that blank comments and trailing commas."""

    def __init__(self, text: str) -> None:
        """Parse `text`, or raise UnsafeEditError if it is not a JSON object."""
        self.text = text
        self.without_comments = _COMMENT.sub(lambda match: match[1] or " " * len(match[0]), text)
        """The text with comments replaced by spaces, so that all offsets are unchanged."""
        self.strict_json = _TRAILING_COMMA.sub(lambda match: match[1] or " ", self.without_comments)
        """The text with trailing commas blanked too, which is standard JSON."""
        try:
            self.value = parse_nested(_decoder.decode, self.strict_json)
        except ValueError as error:
            raise UnsafeEditError(f"it is not valid JSON ({error})") from error
        if not isinstance(self.value, dict):
            raise UnsafeEditError("it does not contain a JSON object")
        self.root = self.parse_object(self._skip_whitespace(0))

    def _skip_whitespace(self, offset: int) -> int:
        while self.strict_json[offset] in WHITESPACE:
            offset += 1
        return offset

    def parse_object(self, brace_offset: int) -> JsonObject:
        """Parse the object whose opening brace is at `brace_offset`."""
        members = []
        offset = self._skip_whitespace(brace_offset + 1)
        while self.strict_json[offset] != "}":
            key, end = _decoder.raw_decode(self.strict_json, offset)
            value_start = self._skip_whitespace(self.strict_json.index(":", end) + 1)
            _, end = _decoder.raw_decode(self.strict_json, value_start)
            members.append(JsonMember(key, offset, value_start, end))
            offset = self._skip_whitespace(end)
            if self.strict_json[offset] == ",":
                offset = self._skip_whitespace(offset + 1)
        return JsonObject(brace_offset + 1, offset, tuple(members))

    def find_whitespace_start(self, offset: int) -> int:
        """Return the start of the whitespace that precedes `offset`."""
        return len(self.text[:offset].rstrip(WHITESPACE))

    def is_in_line_comment(self, offset: int) -> bool:
        """Return whether `offset` is inside or at the end of a `//` comment."""
        return any(
            match[0].startswith("//") and match.start() < offset <= match.end()
            for match in _COMMENT.finditer(self.text)
        )

    def get_member_indent(self, container: JsonObject) -> str:
        """Return the whitespace that precedes the members of `container`."""
        if not container.members:
            return ""
        offset = container.members[-1].start
        whitespace = self.text[self.find_whitespace_start(offset) : offset]
        newline = max(whitespace.rfind("\n"), whitespace.rfind("\r"))
        if newline < 0:
            return whitespace
        return detect_line_ending(whitespace) + whitespace[newline + 1 :]

    def insert_member(self, container: JsonObject, key: str, value: str) -> str:
        """Return the text with a member appended to `container`."""
        offset, indent = (
            self.find_whitespace_start(container.content_end),
            self.get_member_indent(container),
        )
        if self.is_in_line_comment(offset) and not indent.startswith(("\r", "\n")):
            indent = detect_line_ending(self.text)
        last = container.members[-1].end if container.members else container.content_start
        entry = f"{indent}{json.dumps(key)}: {value}"
        if "," in self.without_comments[last : container.content_end]:
            return f"{self.text[:offset]}{entry},{self.text[offset:]}"
        comma = "," if container.members else ""
        return f"{self.text[:last]}{comma}{self.text[last:offset]}{entry}{self.text[offset:]}"

    def contains_only_member(self, container: JsonObject, member: JsonMember) -> bool:
        """Return whether `container` has nothing besides `member`, not even a comment."""
        other_content = (
            self.text[container.content_start : member.start]
            + self.text[member.end : container.content_end]
        )
        return not other_content.strip(WHITESPACE)

    def remove_member(self, container: JsonObject, member: JsonMember) -> str:
        """Return the text without `member` and one adjacent comma."""
        index = container.members.index(member)
        start = self.find_whitespace_start(member.start)
        if self.is_in_line_comment(start) and self.text[member.end :].lstrip(" \t,")[:1] not in {
            "\r",
            "\n",
        }:
            start = member.start  # otherwise the following text would join the comment
        after = (
            member.end
            + len(self.without_comments[member.end :])
            - len(self.without_comments[member.end :].lstrip())
        )
        if self.without_comments[after] == ",":
            return self.text[:start] + self.text[member.end : after] + self.text[after + 1 :]
        if index:
            comma = self.without_comments.index(",", container.members[index - 1].end)
            return self.text[:comma] + self.text[comma + 1 : start] + self.text[member.end :]
        return self.text[:start] + self.text[member.end :]


# --- JSON entries --------------------------------------------------------------------------------
# A managed block that is one member of a JSON object, such as `mcpServers.waggle` in `.mcp.json`.
#
# The member's formatting records what existed before it was added, so no state is stored elsewhere.
# A file that waggle created starts with a brace on its own line. An object that waggle created has
# whitespace after its brace. In an empty object that the user created, the member directly follows
# the brace.
#
# After each edit the text is parsed again, and the edit is rejected if anything else has changed.

_BOM = "\ufeff"


class JsonEntry(Struct, frozen=True, kw_only=True):
    """The member `name` of the top-level object `parent_key`."""

    parent_key: str
    name: str
    value: Mapping[str, Any] | Sequence[str]
    legacy_values: tuple[Mapping[str, Any], ...] = ()
    """Values that older versions of waggle wrote, which are updated."""

    @property
    def manual_edit_hint(self) -> str:
        return json.dumps({self.parent_key: {self.name: self.value}})

    def _render_new_file(self, value: object) -> str:
        """Return the text of a file that contains only this member."""
        entry = f'"{self.name}": {json.dumps(value)}'
        return f'{{\n  "{self.parent_key}": {{\n    {entry}\n  }}\n}}\n'

    def add(self, text: str | None) -> EditResult:
        """Append the member to its object. Leave a user's member of the same name unchanged."""
        if text is None:
            return EditResult(self._render_new_file(self.value))
        bom, document = _parse_with_bom(text)
        outer = document.root.find_member(self.parent_key)
        if outer is None:
            value = self._render_parent_object(document.get_member_indent(document.root))
            return self._verify_edit(
                bom, document, document.insert_member(document.root, self.parent_key, value)
            )
        inner = self._parse_parent_object(document, outer)
        if inner.find_member(self.name) is not None:
            if self._get_current_value(document) in self.legacy_values:
                return self.add(self.remove(text).text)
            return EditResult(text, self._describe_mismatch(self._get_current_value(document)))
        value = json.dumps(self.value)
        return self._verify_edit(bom, document, document.insert_member(inner, self.name, value))

    def remove(self, text: str) -> EditResult:
        """Remove the member, and any object or file that was created for it."""
        if text.replace("\r\n", "\n") in map(
            self._render_new_file, (self.value, *self.legacy_values)
        ):
            return EditResult(None)
        if not self.is_present_in(text):
            return EditResult(text)
        bom, document = _parse_with_bom(text)
        if self._get_current_value(document) not in (self.value, *self.legacy_values):
            return EditResult(text, self._customized_note)
        outer = document.root.find_member(self.parent_key)
        assert outer is not None  # noqa: S101 - checked above
        inner = self._parse_parent_object(document, outer)
        member = inner.find_member(self.name)
        assert member is not None  # noqa: S101 - checked above
        is_parent_ours = member.start > inner.content_start and document.contains_only_member(
            inner, member
        )
        edited = (
            document.remove_member(document.root, outer)
            if is_parent_ours
            else document.remove_member(inner, member)
        )
        return self._verify_edit(bom, document, edited)

    def is_present_in(self, text: str) -> bool:
        value = _parse_with_bom(text)[1].value.get(self.parent_key)
        return isinstance(value, dict) and self.name in value

    def _get_current_value(self, document: JsonDocument) -> object:
        return document.value[self.parent_key][self.name]

    def _describe_mismatch(self, current_value: object) -> str | None:
        """Return a note on how an existing member falls short, or None if it is sufficient."""
        if current_value == self.value:
            return None
        if isinstance(self.value, Mapping) or not isinstance(current_value, list):
            return self._customized_note
        missing = [json.dumps(item) for item in self.value if item not in current_value]
        return f"add {', '.join(missing)} to its {self.name!r} manually" if missing else None

    @property
    def _customized_note(self) -> str:
        return f"its entry {self.name!r} differs from what waggle writes and was left unchanged"

    def _parse_parent_object(self, document: JsonDocument, outer: JsonMember) -> JsonObject:
        if document.strict_json[outer.value_start] != "{":
            raise UnsafeEditError(f"its {self.parent_key!r} is not an object")
        return document.parse_object(outer.value_start)

    def _render_parent_object(self, indent: str) -> str:
        """Return an object that contains only this member, formatted for the given `indent`."""
        entry = f'"{self.name}": {json.dumps(self.value)}'
        if not indent.startswith(("\r", "\n")):
            return f"{{ {entry} }}"
        return f"{{{indent}{indent.lstrip(chr(13) + chr(10))}{entry}{indent}}}"

    def _verify_edit(self, bom: str, before: JsonDocument, text: str) -> EditResult:
        """Return the edited text, or raise UnsafeEditError if anything else has changed."""
        if self._without_managed_member(before.value) != self._without_managed_member(
            JsonDocument(text).value
        ):
            raise UnsafeEditError("its formatting cannot be edited safely")
        return EditResult(bom + text)

    def _without_managed_member(self, value: Mapping[str, Any]) -> dict[str, Any]:
        """Return the document without this member, and without its parent if that becomes empty."""
        rest = dict(value)
        inner = {
            key: item for key, item in value.get(self.parent_key, {}).items() if key != self.name
        }
        rest.pop(self.parent_key, None)
        return {**rest, self.parent_key: inner} if inner else rest


class JsonSetting(Struct, frozen=True, kw_only=True):
    """A top-level string member, which replaces any existing member of the same name."""

    name: str
    value: str

    @property
    def manual_edit_hint(self) -> str:
        return json.dumps({self.name: self.value})

    def add(self, text: str | None) -> EditResult:
        if text is None:
            return EditResult(self._new_file_text)
        if self.read_value(text) == self.value:
            return EditResult(text)
        if self.is_present_in(text):
            text = self._remove_member(text)
        bom, document = _parse_with_bom(text)
        return EditResult(
            bom + document.insert_member(document.root, self.name, json.dumps(self.value))
        )

    def remove(self, text: str) -> EditResult:
        if text.replace("\r\n", "\n") == self._new_file_text:
            return EditResult(None)
        return EditResult(
            self._remove_member(text) if self.read_value(text) == self.value else text
        )

    def is_present_in(self, text: str) -> bool:
        return self.name in _parse_with_bom(text)[1].value

    def read_value(self, text: str) -> str | None:
        """Return the member's value in `text`, or None if it is missing or not a string."""
        value = _parse_with_bom(text)[1].value.get(self.name)
        return value if isinstance(value, str) else None

    @property
    def _new_file_text(self) -> str:
        return f"{{\n  {json.dumps(self.name)}: {json.dumps(self.value)}\n}}\n"

    def _remove_member(self, text: str) -> str:
        bom, document = _parse_with_bom(text)
        member = document.root.find_member(self.name)
        assert member is not None  # noqa: S101 - the caller has checked
        return bom + document.remove_member(document.root, member)


def _parse_with_bom(text: str) -> tuple[str, JsonDocument]:
    """Return the byte order mark, or "", and the document that follows it."""
    bom = _BOM if text.startswith(_BOM) else ""
    return bom, JsonDocument(text[len(bom) :])
