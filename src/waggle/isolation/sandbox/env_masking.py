"""What a sandbox sees of a `.env` file, as a pure function.

It keeps what is known to be harmless, and masks the rest. No scanner can recognize every secret.
Loaders disagree about the syntax, so the text is rewritten in place, and each reads it as before.
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Mapping

from msgspec import Struct

from waggle.base.secretscan.local_values import is_secret_name
from waggle.isolation.sandbox.placeholders import make_host, make_placeholder, make_word

WORD_CHARS_MAX = 20
WORD_DIGITS_MAX = 3
"""Enough for `HS256` and `us-east-1`."""

_STATEMENT = re.compile(
    r"""(?P<head>[ \t]*(?:export[ \t]+)?
            (?P<name>[A-Z][A-Z\d_]*(?=:[ ])|[A-Za-z_][\w.-]*(?=[ \t]*=))(?:[ \t]*=[ \t]*|:[ ]+))
        (?: (?P<quote>["'`])(?P<quoted>(?:\\.|(?!(?P=quote))[^\\])*+)(?P=quote)
            [ \t]*(?:\#[^\r\n]*)?(?![^\r\n])
          | (?P<bare>[^\r\n]*))
      | [^\r\n]+""",
    re.VERBOSE | re.DOTALL | re.ASCII,
)
"""An assignment, or else any other line."""
_COMMENT = re.compile(r"[ \t]#.*", re.DOTALL)
_BYTE_ORDER_MARK = "\ufeff"

_SECRET_HINT = re.compile(
    r"PASS|PWD|SECRET|TOKEN|KEY|CRED|PRIVATE|SALT|PEPPER|SEED|MNEMONIC|SIGNATURE|HMAC|LICEN[CS]E"
    r"|(?<![A-Z])(?:PW|PINS?|PINCODE|PAT|PSK|SIG|JWT|[HT]?OTP|CVV|CVC|CODES?)(?![A-Z])"
)
"""More than `is_secret_name` knows, because here a doubt costs only a placeholder."""
_SETTING_NAME = re.compile(
    r"(?:^|_)(?:MAX_\w*TOKENS|(?:LANGUAGE|COUNTRY|CURRENCY)_CODE|ALGORITHM|BACKEND|DAYS|DIR|DOMAIN"
    r"|DRIVER|EXPIRES(?:_IN)?|EXPIRY|EXPIRATION|FILE|HEADER|HOST|HOURS|LENGTH|LIFETIME|LIMIT"
    r"|MINUTES|MODE|PATH|PORT|PREFIX|PROVIDER|REGION|ROUNDS|SAMESITE|SECONDS|TIMEOUT|TTL|TYPE)$"
)
"""The end of a name that is about a secret, but does not hold one, such as `TOKEN_TTL`."""

_BOOLEAN = re.compile(r"true|false", re.IGNORECASE)
_NUMBER = re.compile(r"[+-]?(?:\d{1,10}|\d{1,4}(?:\.\d{1,4}){1,2})(?:[A-Za-z]{1,3}|%)?", re.ASCII)
"""A size, a duration or a version. More digits can be a card or an account."""
_TIME = r"\d\d:\d\d(?::\d\d)?(?:Z|[+-]\d\d:\d\d)?"
_DATE_OR_TIME = re.compile(rf"\d{{4}}-\d\d-\d\d(?:[T ]{_TIME})?|{_TIME}", re.ASCII)
_SYLLABLE = r"(?:(?:[A-Z]?[a-z]{1,14}|[A-Z]{1,15})\d*|\d+[a-z]?)"
_WORD = re.compile(
    rf"(?:file:)?(?:\.?/)?{_SYLLABLE}(?:[-_./ ]{_SYLLABLE}){{0,2}}/?|[*/.]|:memory:", re.ASCII
)
_CODE_SETTING = re.compile(r"\w*_(?:MODULE|CLASS|BACKEND|ENGINE)=[a-z_]+(?:\.[A-Za-z_]+)+")
"""A variable that names code, such as `DJANGO_SETTINGS_MODULE`."""
_LOOPBACK = re.compile(
    r"(?:(?:[a-z]+\.)?localhost|127(?:\.\d{1,3}){3}|0\.0\.0\.0|\[::1\]|::1)(?::\d{1,5})?"
)
_KEY = re.compile(r"[A-Za-z_-]{1,32}")
"""The name of a URL's parameter, or of a field in JSON."""

_SCHEME = r"(?P<scheme>(?:jdbc:)?[a-z][a-z\d+]{1,24}://)"
_SERVER = (
    r"(?P<replicas>(?:[\w.-]+(?::\d{1,5})?,)*)"
    r"(?P<host>\[[\da-f:]+\]|[^\s:/?#@;,]*)(?P<port>:(?:\d{1,5}|[\ue000-\uf8ff]))?"
)
_URL_FORMS = tuple(
    re.compile(
        rf"{_SCHEME}(?:(?P<user>[^\s:/?#]*)(?::(?P<password>{password}))?@)?{_SERVER}"
        r"(?P<path>/[^\s?#;]*)?(?P<query>[?#;]\S*)?"
    )
    for password in (r"[^\s/?#]*", r".*")  # people do not always escape a password
)
_PARAMETER = re.compile(r"(?<=[?&#;])[^?&#;]+")
_REFERENCE = re.compile(r"\$\{([A-Za-z_]\w*)(?:(:?[-+?=])([^{}]*))?\}|\$([A-Za-z_]\w*)", re.ASCII)
_SHELL_VARIABLES = frozenset({"HOME", "PATH", "PWD", "USER"})
_STAND_IN = re.compile(r"([\ue000-\uf8ff])")
"""While a value is examined, each reference in it is one character for private use."""


class MaskedText(Struct, frozen=True, kw_only=True):
    """The text of a `.env` file without its secrets."""

    text: str
    names: tuple[str, ...]
    """All its variables."""
    masked_names: tuple[str, ...]
    """The variables whose values have changed."""


def mask_env_text(text: str, granted: Collection[str] = ()) -> MaskedText:
    """Return `text` with placeholders for all values but the harmless and the `granted` ones.

    Comments can hold old keys, so they are removed, like every line that is not an assignment.
    """
    body = text.removeprefix(_BYTE_ORDER_MARK)
    if isinstance(document := _parse_json(body), dict):  # such as cypress.env.json
        return _mask_document(document, granted)
    values = {match["name"]: _get_value(match) for match in _STATEMENT.finditer(body)}
    names, masked_names = [], []

    def rewrite(statement: re.Match[str]) -> str:
        name, value, quote = statement["name"], _get_value(statement), statement["quote"] or ""
        if name is None or (not quote and _may_be_end_of_key(name, value)):
            return ""
        shown = value if name in granted else _ValueMasker(values).mask(name, value)
        names.append(name)
        if shown != value:
            masked_names.append(name)
        return f"{statement['head']}{quote}{shown}{quote}"

    masked = text.removesuffix(body) + _STATEMENT.sub(rewrite, body)
    return MaskedText(text=masked, names=tuple(names), masked_names=tuple(masked_names))


def _mask_document(document: dict[str, object], granted: Collection[str]) -> MaskedText:
    masker = _ValueMasker({})
    shown = {
        name: value if name in granted else masker.mask_json(name, value)
        for name, value in document.items()
    }
    masked_names = tuple(name for name in document if shown[name] != document[name])
    return MaskedText(text=json.dumps(shown), names=tuple(shown), masked_names=masked_names)


def _get_value(statement: re.Match[str]) -> str:
    if statement["quote"]:
        return statement["quoted"]
    bare = statement["bare"] or ""
    if bare.startswith("#") and statement["head"].endswith((" ", "\t")):
        return ""
    return _COMMENT.sub("", bare).rstrip(" \t")


def _may_be_end_of_key(name: str, value: str) -> bool:
    """Return whether `name=value` may be the padded last line of a key that has no quotes."""
    is_padded = not value.strip("=") and len(f"{name}={value}") % 4 == 0
    return is_padded and name.isalnum() and bool(value or not _is_word(name))


def _suggests_secret(name: str) -> bool:
    words = re.sub(r"(?<=[a-z])(?=[A-Z])|[.-]", "_", name).upper()
    if _SETTING_NAME.search(words):
        return False
    return is_secret_name(words) or _SECRET_HINT.search(words) is not None


def _is_word(value: str) -> bool:
    is_short = len(value) <= WORD_CHARS_MAX and sum(map(str.isdigit, value)) <= WORD_DIGITS_MAX
    return is_short and _WORD.fullmatch(value) is not None


def _is_harmless(name: str, value: str) -> bool:
    if not value or _BOOLEAN.fullmatch(value) or _LOOPBACK.fullmatch(value):
        return True  # nobody's secret, and a placeholder would have to be one of them too
    if _suggests_secret(name):
        return False
    is_code = _CODE_SETTING.fullmatch(f"{name}={value}")
    is_number = _NUMBER.fullmatch(value) or _DATE_OR_TIME.fullmatch(value)
    return bool(is_code or is_number or _is_word(value))


def _parse_json(text: str) -> object:
    try:
        return json.loads(text) if text.lstrip().startswith(("{", "[")) else None
    except ValueError, RecursionError:  # it is masked as plain text
        return None


class _ValueMasker:
    """Masks one value of a file that sets the variables `values`."""

    def __init__(self, values: Mapping[str, str]) -> None:
        self._values = values
        self._references: dict[int, str] = {}
        self._resolved: dict[int, str] = {}

    def mask(self, name: str, value: str) -> str:
        """Return `value` masked, with its references to other variables intact."""

        def set_aside(reference: re.Match[str]) -> str:
            braced, operator, default, bare = reference.groups()
            if bare and bare not in self._values and bare not in _SHELL_VARIABLES:
                return reference[0]  # a password can contain a dollar sign
            code = 0xE000 + len(self._references)
            self._references[code] = reference[0]
            self._resolved[code] = self._values.get(braced or bare, default or "?")
            if default:
                owner = braced if _suggests_secret(braced) else name
                self._references[code] = f"${{{braced}{operator}{self._mask(owner, default)}}}"
            return chr(code)

        plain = _REFERENCE.sub(set_aside, _STAND_IN.sub("?", value))
        return self._mask(name, plain).translate(self._references)

    def mask_json(self, name: str, value: object) -> object:
        """Return the JSON `value` of the variable `name` with the same structure."""
        if isinstance(value, dict):
            return {
                key if _KEY.fullmatch(key) else make_word(f"{name}{number}", len(key)): (
                    self.mask_json(name if _suggests_secret(name) else key, item)
                )
                for number, (key, item) in enumerate(value.items())
            }
        if isinstance(value, list):
            return [self.mask_json(name, item) for item in value]
        if isinstance(value, str):
            return self._mask(name, value)
        if value is None or _is_harmless(name, str(value)):
            return value
        return int(make_placeholder(name, "0" * len(str(value))))

    def _mask(self, name: str, value: str) -> str:
        if _is_harmless(name, value):
            return value
        for quote in ('"', '\\"'):  # the second is JSON within double quotes
            if (document := _parse_json(value.replace(quote, '"'))) is not None:
                shown = self.mask_json(name, document)
                text = json.dumps(shown, separators=(",", ":"), ensure_ascii=False)
                return value if shown == document else text.replace('"', quote)
        url = self._match_url(value)
        items = re.split(r"(, ?)", value)
        is_list = len(items) > 1 and all(map(_is_list_item, items[::2]))
        if is_list and not _suggests_secret(name) and (url is None or value.count("://") > 1):
            items[::2] = [self._mask(name, item) for item in items[::2]]
            return "".join(items)
        if url:
            return self._mask_url(name, url)
        if _STAND_IN.search(value):
            pieces = _STAND_IN.split(value)
            pieces[::2] = [self._mask_beside_reference(name, piece) for piece in pieces[::2]]
            return "".join(pieces)
        return make_placeholder(name, value)

    def _mask_beside_reference(self, name: str, piece: str) -> str:
        core = piece.strip(":/@.-_ ")
        return piece.replace(core, self._mask(name, core), 1)

    def _match_url(self, value: str) -> re.Match[str] | None:
        readings = [url for form in _URL_FORMS if (url := form.fullmatch(value))]
        return max(readings, key=self._is_local, default=None)

    def _is_local(self, url: re.Match[str]) -> bool:
        """Return whether `url` leads only to this machine."""
        if "://" in (url["path"] or ""):
            return False
        if not (url["replicas"] or url["host"] or url["port"]):
            return True  # a file, as in sqlite:///app.db
        hosts = f"{url['replicas']}{url['host']}".translate(self._resolved).split(",")
        return all(map(_LOOPBACK.fullmatch, hosts))

    def _mask_url(self, name: str, url: re.Match[str]) -> str:
        """Return `url` without its password if it leads to this machine, or else only its form."""
        user, host, port = url["user"], url["host"], url["port"] or ""
        path, query = url["path"] or "", url["query"] or ""
        is_local = self._is_local(url)
        if is_local:
            host = url["replicas"] + host
        else:
            user = user and _mask_part(name, user)
            path = "/".join(_mask_part(name, segment) for segment in path.split("/"))
            host = host if _STAND_IN.fullmatch(host) else make_host(name, host)
        login = ""
        if user is not None:
            password = url["password"]
            login = f"{user}@" if password is None else f"{user}:{_mask_part(name, password)}@"

        def mask_parameter(parameter: re.Match[str]) -> str:
            key, equals, value = parameter[0].partition("=")
            if not (equals and _KEY.fullmatch(key)):
                return _mask_part(name, parameter[0])
            is_plain = not _suggests_secret(key) and "://" not in value
            is_kept = _is_harmless(key, value) or (is_local and is_plain)
            return parameter[0] if is_kept else f"{key}={_mask_part(name, value)}"

        return f"{url['scheme']}{login}{host}{port}{path}{_PARAMETER.sub(mask_parameter, query)}"


def _is_list_item(text: str) -> bool:
    """Return whether `text` is a whole value, and not a piece of a secret that has a comma."""
    is_url = _URL_FORMS[0].fullmatch(text) is not None
    is_address = re.fullmatch(r"[a-z\d.@:*-]+\.[a-z\d:]+", text) is not None
    return is_url or is_address or _is_harmless("", text)


def _mask_part(name: str, text: str) -> str:
    """Return a placeholder for a part of a URL, which must not gain any of its separators."""
    pieces = _STAND_IN.split(text)
    for index, piece in enumerate(pieces):
        if index % 2 == 0:
            is_token = re.fullmatch(r"[\w-]+", piece, re.ASCII)
            pieces[index] = (
                make_placeholder(name, piece) if is_token else make_word(name, len(piece))
            )
    return "".join(pieces)
