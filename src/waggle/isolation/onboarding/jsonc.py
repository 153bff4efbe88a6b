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
STRING_PATTERN = r'"(?:[^"\\]++|\\.)*+(?:"|\Z)'
_COMMENT_PATTERN = r"//[^\r\n]*|/\*.*?(?:\*/|\Z)"
_TRAILING_COMMA_PATTERN = r",(?=[ \t\r\n]*[}\]])"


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

    dialect = "JSON"
    string_pattern = STRING_PATTERN

    def __init__(self, text: str) -> None:
        """Parse `text`, or raise UnsafeEditError if it is not a JSON object."""
        self.text = text
        self.without_comments = self._blank(_COMMENT_PATTERN, text)
        """The text with comments replaced by spaces, so that all offsets are unchanged."""
        self.strict_json = self._blank(_TRAILING_COMMA_PATTERN, self.without_comments)
        """The text with trailing commas blanked too."""
        try:
            self.value = parse_nested(_decoder.decode, self.translate_to_json())
        except ValueError as error:
            raise UnsafeEditError(f"it is not valid {self.dialect} ({error})") from error
        if not isinstance(self.value, dict):
            raise UnsafeEditError("it does not contain a JSON object")
        self.root = self.parse_object(self._skip_whitespace(0))

    def _compile_outside_strings(self, pattern: str) -> re.Pattern[str]:
        """Return an expression that matches a string, as group 1, or else `pattern`."""
        return re.compile(f"({self.string_pattern})|{pattern}", re.DOTALL)

    def _blank(self, pattern: str, text: str) -> str:
        """Return `text` with spaces in place of what `pattern` matches outside strings."""
        expression = self._compile_outside_strings(pattern)
        return expression.sub(lambda match: match[1] or " " * len(match[0]), text)

    def translate_to_json(self) -> str:
        """Return the document as standard JSON. Its offsets may differ."""
        return self.strict_json

    def read_key(self, offset: int) -> tuple[str, int]:
        """Return the key that starts at `offset`, and its end."""
        return _decoder.raw_decode(self.strict_json, offset)

    def find_value_end(self, offset: int) -> int:
        """Return the end of the value that starts at `offset`."""
        return _decoder.raw_decode(self.strict_json, offset)[1]

    def _skip_whitespace(self, offset: int) -> int:
        while self.strict_json[offset] in WHITESPACE:
            offset += 1
        return offset

    def parse_object(self, brace_offset: int) -> JsonObject:
        """Parse the object whose opening brace is at `brace_offset`."""
        members = []
        offset = self._skip_whitespace(brace_offset + 1)
        while self.strict_json[offset] != "}":
            key, end = self.read_key(offset)
            value_start = self._skip_whitespace(self.strict_json.index(":", end) + 1)
            end = self.find_value_end(value_start)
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
            for match in self._compile_outside_strings(_COMMENT_PATTERN).finditer(self.text)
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
    """The member `name` of the object `parent_key`."""

    parent_key: str
    name: str
    value: Mapping[str, Any] | Sequence[str]
    legacy_values: tuple[Mapping[str, Any], ...] = ()
    """Values that older versions of waggle wrote, which are updated."""
    outer_keys: tuple[str, ...] = ()
    """The objects around `parent_key`, from the top. Without any, it is at the top level."""
    document_type: type[JsonDocument] = JsonDocument

    @property
    def _parent_keys(self) -> tuple[str, ...]:
        return (*self.outer_keys, self.parent_key)

    @property
    def manual_edit_hint(self) -> str:
        nested: dict[str, object] = {self.name: self.value}
        for key in reversed(self._parent_keys):
            nested = {key: nested}
        return json.dumps(nested)

    def _render_new_file(self, value: object) -> str:
        """Return the text of a file that contains only this member."""
        return _render_objects((*self._parent_keys, self.name), value, "\n", "  ") + "\n"

    def add(self, text: str | None) -> EditResult:
        """Append the member to its object. Leave a user's member of the same name unchanged."""
        if text is None:
            return EditResult(self._render_new_file(self.value))
        bom, document = _parse_with_bom(text, self.document_type)
        keys = (*self._parent_keys, self.name)
        containers = self._parse_containers(document)
        container = containers[-1]
        key, *inner_keys = keys[len(containers) - 1 :]
        if container.find_member(key) is not None:
            current_value = self._get_current_value(document)
            if current_value in self.legacy_values:
                return self.add(self.remove(text).text)
            return EditResult(text, self._describe_mismatch(current_value))
        indent = document.get_member_indent(container)
        step = document.get_member_indent(document.root).lstrip("\r\n")
        value = _render_objects(inner_keys, self.value, indent, step)
        return self._verify_edit(bom, document, document.insert_member(container, key, value))

    def remove(self, text: str) -> EditResult:
        """Remove the member, and any object or file that was created for it."""
        if text.replace("\r\n", "\n") in map(
            self._render_new_file, (self.value, *self.legacy_values)
        ):
            return EditResult(None)
        if not self.is_present_in(text):
            return EditResult(text)
        bom, document = _parse_with_bom(text, self.document_type)
        if self._get_current_value(document) not in (self.value, *self.legacy_values):
            return EditResult(text, self._customized_note)
        levels = zip(self._parse_containers(document), (*self._parent_keys, self.name), strict=True)
        for container, key in reversed(list(levels)):
            member = container.find_member(key)
            assert member is not None  # noqa: S101 - checked above
            has_leading_space = member.start > container.content_start
            if not (has_leading_space and document.contains_only_member(container, member)):
                break  # waggle did not create this object, or the user has added to it
        assert member is not None  # noqa: S101 - there is at least one level
        return self._verify_edit(bom, document, document.remove_member(container, member))

    def is_present_in(self, text: str) -> bool:
        return self.name in self._get_parent(_parse_with_bom(text, self.document_type)[1])

    def read_value(self, text: str) -> object:
        """Return the member's value in `text`, or None if it is missing."""
        return self._get_parent(_parse_with_bom(text, self.document_type)[1]).get(self.name)

    def has_key_on_path(self, text: str, key: str) -> bool:
        """Return whether one of the objects around the member has a member `key`."""
        document = _parse_with_bom(text, self.document_type)[1]
        return any(container.find_member(key) for container in self._parse_containers(document))

    def _get_parent(self, document: JsonDocument) -> Mapping[str, object]:
        """Return the object that holds the member, or an empty one if there is none."""
        parent = document.value
        for key in self._parent_keys:
            parent = parent.get(key)
            if not isinstance(parent, dict):
                return {}
        return dict(parent)

    def _get_current_value(self, document: JsonDocument) -> object:
        return self._get_parent(document)[self.name]

    def _describe_mismatch(self, current_value: object) -> str | None:
        """Return a note on how an existing member falls short, or None if it is sufficient."""
        if current_value == self.value:
            return None
        if isinstance(self.value, Mapping) or not isinstance(current_value, list):
            return self._customized_note
        missing = [json.dumps(item) for item in self.value if item not in current_value]
        return (
            f"waggle did not change your list {self.name!r} in this file. To finish the setup, "
            f"add {', '.join(missing)} to that list manually."
            if missing
            else None
        )

    @property
    def _customized_note(self) -> str:
        return (
            f"The entry {self.name!r} in this file differs from what waggle writes, so it was left "
            "unchanged in case you customized it."
        )

    def _parse_containers(self, document: JsonDocument) -> list[JsonObject]:
        """Return the objects from the root to the member's parent, as far as they exist."""
        containers = [document.root]
        for key in self._parent_keys:
            member = containers[-1].find_member(key)
            if member is None:
                break
            if document.strict_json[member.value_start] != "{":
                raise UnsafeEditError(f"the value of {key!r} in it is not a JSON object")
            containers.append(document.parse_object(member.value_start))
        return containers

    def _verify_edit(self, bom: str, before: JsonDocument, text: str) -> EditResult:
        """Return the edited text, or raise UnsafeEditError if anything else has changed."""
        keys = (*self._parent_keys, self.name)
        after = self.document_type(text)
        if _omit_member(before.value, keys) != _omit_member(after.value, keys):
            raise UnsafeEditError(
                "waggle cannot change it without risking damage to its formatting or content"
            )
        return EditResult(bom + text)


def _render_objects(keys: Sequence[str], value: object, indent: str, step: str) -> str:
    """Return `value` inside one object for each of `keys`, for a member that follows `indent`."""
    if not keys:
        return json.dumps(value)
    member = f"{json.dumps(keys[0])}: {_render_objects(keys[1:], value, indent + step, step)}"
    if not indent.startswith(("\r", "\n")):
        return f"{{ {member} }}"
    return f"{{{indent}{step}{member}{indent}}}"


def _omit_member(value: Mapping[str, Any], keys: Sequence[str]) -> dict[str, Any]:
    """Return `value` without the member at `keys`, and without the parents that become empty."""
    rest = dict(value)
    inner = rest.pop(keys[0], {})
    if keys[1:] and (remaining := _omit_member(inner, keys[1:])):
        rest[keys[0]] = remaining
    return rest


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


def _parse_with_bom(
    text: str, document_type: type[JsonDocument] = JsonDocument
) -> tuple[str, JsonDocument]:
    """Return the byte order mark, or "", and the document that follows it."""
    bom = _BOM if text.startswith(_BOM) else ""
    return bom, document_type(text[len(bom) :])
