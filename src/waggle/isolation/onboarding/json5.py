"""Find the members of a JSON5 text (https://spec.json5.org), so that `jsonc` can edit it."""

from __future__ import annotations

import json
import re

from waggle.isolation.onboarding.jsonc import STRING_PATTERN, JsonDocument

_STRING_PATTERN = STRING_PATTERN + "|" + STRING_PATTERN.replace('"', "'")
_TOKEN = re.compile(rf"(?P<string>{_STRING_PATTERN})|(?P<word>[\w$.+-]+)|\S", re.DOTALL)
_COLON = re.compile(r"\s*:")
_NUMBER = re.compile(r"[+-]?(?:Infinity|NaN|0[xX][\da-fA-F]+|(?:\d+\.?\d*|\.\d+)(?:[eE][+-]?\d+)?)")
_ESCAPE = re.compile(r"\\(u[\da-fA-F]{4}|x[\da-fA-F]{2}|\r\n|.)", re.DOTALL)
_ESCAPED_CHARS = {
    **dict(zip("0bfnrtv", "\0\b\f\n\r\t\v", strict=True)),
    **dict.fromkeys(("\n", "\r", "\r\n", "\u2028", "\u2029"), ""),  # the string continues
}


class Json5Document(JsonDocument):
    """A parsed JSON5 text."""

    dialect = "JSON5"
    string_pattern = _STRING_PATTERN

    def translate_to_json(self) -> str:
        return _TOKEN.sub(_translate_token, self.strict_json)

    def read_key(self, offset: int) -> tuple[str, int]:
        token = next(_TOKEN.finditer(self.strict_json, offset))
        return json.loads(_translate_token(token)), token.end()

    def find_value_end(self, offset: int) -> int:
        depth = 0
        for token in _TOKEN.finditer(self.strict_json, offset):
            if token[0] in {"{", "["}:
                depth += 1
            elif token[0] in {"}", "]"}:
                depth -= 1
            if depth == 0:
                break
        return token.end()


def _translate_token(token: re.Match[str]) -> str:
    """Return `token` as JSON. What is invalid stays as it is, for the JSON parser to reject."""
    text = token[0]
    if token["string"]:
        return json.dumps(_ESCAPE.sub(_unescape, text[1:-1]))
    if token["word"] and _COLON.match(token.string, token.end()):
        return json.dumps(text)
    if _NUMBER.fullmatch(text):
        return json.dumps({"number": text})  # JSON lacks some forms, and they are only compared
    return text


def _unescape(escape: re.Match[str]) -> str:
    code = escape[1]
    if code[0] in "ux" and code[1:]:
        return chr(int(code[1:], 16))
    return _ESCAPED_CHARS.get(code, code)
