"""The providers of endpoints, and the options of `PROVIDER:MODEL [OPTIONS]`."""

from __future__ import annotations

import json
import math
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import lru_cache
from urllib.parse import urlsplit

from msgspec import Struct

from waggle.isolation.clients.pricing import PRICE_FORMAT, TokenPrice, parse_price
from waggle.isolation.clients.strict_schemas import (
    ANTHROPIC_STRICT_MODE,
    OPENAI_STRICT_MODE,
    StrictMode,
)


class EndpointProvider(Struct, frozen=True, kw_only=True):
    """A kind of server, and how its own tools find it."""

    name: str
    default_url: str
    url_variable: str
    api_path: str = ""
    """The part of the API's address that the vendor's tools leave out of `url_variable`."""
    key_variable: str
    fallback_key_variables: tuple[str, ...] = ()
    headers_variable: str = ""
    """The variable with further headers for each request, which are as secret as the key."""
    max_tokens_field: str
    """The field that limits a reply. Ollama ignores OpenAI's current one."""
    strict_mode: StrictMode = OPENAI_STRICT_MODE
    takes_seed: bool = True
    compresses_prompts: bool = False
    """Whether it drops the middle of a long prompt unless the request forbids that."""
    reports_cost: bool = False
    """Whether each response says what it has cost, in dollars."""
    source: str
    note: str

    @property
    def variables(self) -> tuple[str, ...]:
        """The variables with which a user sets it up."""
        return self.url_variable, self.key_variable, *self.fallback_key_variables


OPENAI = EndpointProvider(
    name="openai",
    default_url="https://api.openai.com/v1",
    url_variable="OPENAI_BASE_URL",
    key_variable="OPENAI_API_KEY",
    max_tokens_field="max_completion_tokens",
    source="https://platform.openai.com/docs/api-reference/chat",
    note="One call to OpenAI or any compatible server. It answers, judges and reviews.",
)
OLLAMA = EndpointProvider(
    name="ollama",
    default_url="http://127.0.0.1:11434/v1",
    url_variable="OLLAMA_HOST",
    key_variable="OLLAMA_API_KEY",
    max_tokens_field="max_tokens",
    source="https://docs.ollama.com/api/openai-compatibility",
    note="One call to a model that Ollama serves. It answers, judges and reviews.",
)
ANTHROPIC = EndpointProvider(
    name="anthropic",
    default_url="https://api.anthropic.com/v1",
    url_variable="ANTHROPIC_BASE_URL",
    api_path="/v1",
    key_variable="ANTHROPIC_API_KEY",
    fallback_key_variables=("ANTHROPIC_AUTH_TOKEN",),
    headers_variable="ANTHROPIC_CUSTOM_HEADERS",
    max_tokens_field="max_tokens",
    strict_mode=ANTHROPIC_STRICT_MODE,
    takes_seed=False,
    source="https://platform.claude.com/docs/en/api/openai-sdk",
    note="One call to a Claude model. It answers, judges and reviews.",
)
GOOGLE = EndpointProvider(
    name="google",
    default_url="https://generativelanguage.googleapis.com/v1beta/openai",
    url_variable="GOOGLE_GEMINI_BASE_URL",
    api_path="/v1beta/openai",
    key_variable="GEMINI_API_KEY",
    fallback_key_variables=("GOOGLE_API_KEY",),
    max_tokens_field="max_tokens",
    takes_seed=False,
    source="https://ai.google.dev/gemini-api/docs/openai",
    note="One call to a Gemini model. It answers, judges and reviews.",
)
OPENROUTER = EndpointProvider(
    name="openrouter",
    default_url="https://openrouter.ai/api/v1",
    url_variable="OPENROUTER_BASE_URL",
    key_variable="OPENROUTER_API_KEY",
    max_tokens_field="max_completion_tokens",
    compresses_prompts=True,
    reports_cost=True,
    source="https://openrouter.ai/docs",
    note="One call to a model through OpenRouter. It answers, judges and reviews.",
)
PROVIDERS = {
    provider.name: provider for provider in (ANTHROPIC, GOOGLE, OLLAMA, OPENAI, OPENROUTER)
}

_RESERVED_FIELDS = frozenset({"model", "messages", "stream", "n", "seed", "response_format"})
"""The fields of a request that `--param` cannot set, because counting depends on them."""


class ModelEndpoint(Struct, frozen=True, kw_only=True):
    """A model, and what the user has set for its requests."""

    provider: EndpointProvider
    model: str
    base_url: str | None = None
    key_variable: str
    """The variable that holds the key, or "" to send none."""
    fallback_key_variables: tuple[str, ...] = ()
    """The variables to try if that one is empty."""
    headers_variable: str = ""
    """The variable that holds further headers, or "" to send none."""
    system: str | None = None
    seed: int | None = None
    max_tokens: int | None = None
    fields: Mapping[str, object] = {}
    """Further fields of each request."""
    requests_per_minute: int | None = None
    concurrency: int | None = None
    """How many requests may be in flight."""
    price: TokenPrice | None = None


def _parse_number(text: str) -> float:
    number = float(text)
    if not (math.isfinite(number) and number >= 0):
        raise ValueError(text)
    return number


def _parse_count(text: str) -> int:
    if not re.fullmatch(r"[0-9]{1,9}", text):
        raise ValueError(text)
    return int(text)


def _parse_limit(text: str) -> int:
    limit = _parse_count(text)
    if not limit:
        raise ValueError(text)
    return limit


_NUMBER = (_parse_number, "a number that is not negative")
_COUNT = (_parse_count, "a whole number of at most nine digits")
_LIMIT = (_parse_limit, "a positive whole number of at most nine digits")
_PRICE = (parse_price, PRICE_FORMAT)
_TEXT = (str, "text")
OPTIONS: Mapping[str, tuple[Callable[[str], object], str]] = {
    "--base-url": _TEXT,
    "--api-key-env": _TEXT,
    "--system": _TEXT,
    "--temperature": _NUMBER,
    "--top-p": _NUMBER,
    "--max-tokens": _COUNT,
    "--seed": _COUNT,
    "--reasoning-effort": _TEXT,
    "--param": _TEXT,
    "--price": _PRICE,
    "--requests-per-minute": _LIMIT,
    "--concurrency": _LIMIT,
}
"""The parser of each option's value, and what it expects."""


def parse_endpoint(provider: EndpointProvider, model: str, args: Sequence[str]) -> ModelEndpoint:
    """Return the endpoint for `model` with the options `args`, or raise ValueError.

    The error never repeats a value, which may be a key.
    """
    if not model:
        raise ValueError(f"the model is missing; write {provider.name}:MODEL")
    texts: dict[str, str] = {}
    counts: dict[str, int] = {}
    fields: dict[str, object] = {}
    secret_variables: list[str] = []
    price = None
    for option, text in _iter_options(args):
        value = _parse_value(option, text)
        if option == "--param":
            fields.update([_parse_field(text)])
        elif option == "--api-key-env":
            secret_variables.append(text)
        elif option in {"--temperature", "--top-p", "--reasoning-effort"}:
            fields[option.removeprefix("--").replace("-", "_")] = value
        elif isinstance(value, TokenPrice):
            price = value
        elif isinstance(value, int):
            counts[option] = value
        else:
            texts[option] = text
    if "--base-url" in texts:
        _check_base_url(provider, texts["--base-url"])
    key_variables, headers_variable = _select_secret_variables(
        provider, secret_variables, has_base_url="--base-url" in texts
    )
    return ModelEndpoint(
        provider=provider,
        model=model,
        base_url=texts.get("--base-url"),
        key_variable=key_variables[0],
        fallback_key_variables=key_variables[1:],
        headers_variable=headers_variable,
        system=texts.get("--system"),
        seed=counts.get("--seed"),
        max_tokens=counts.get("--max-tokens"),
        fields=fields,
        requests_per_minute=counts.get("--requests-per-minute"),
        concurrency=counts.get("--concurrency"),
        price=price,
    )


def _select_secret_variables(
    provider: EndpointProvider, named: Sequence[str], *, has_base_url: bool
) -> tuple[tuple[str, ...], str]:
    """Return the variables to try for the key, and the one with the headers. "" sends nothing.

    `named` are the values of `--api-key-env`. The provider's own variables are meant for the
    provider's server, so a `--base-url` gets only what is named.
    """
    if not all(re.fullmatch(r"([A-Z_][A-Z0-9_]*)?", name) for name in named):
        raise ValueError("--api-key-env takes the name of a variable, such as GROQ_API_KEY")
    named_keys = [name for name in named if not name or name != provider.headers_variable]
    if named_keys:
        key_variables: tuple[str, ...] = (named_keys[-1],)
    elif has_base_url:
        key_variables = ("",)
    else:
        key_variables = (provider.key_variable, *provider.fallback_key_variables)
    uses_usual_account = bool(key_variables[0]) and not has_base_url
    if uses_usual_account or provider.headers_variable in named:
        return key_variables, provider.headers_variable
    return key_variables, ""


def _iter_options(args: Sequence[str]) -> Iterator[tuple[str, str]]:
    """Yield each option in `args` with its value, which follows it or its equals sign."""
    remaining = iter(args)
    for arg in remaining:
        option, equals, attached_value = arg.partition("=")
        if option == "--api-key":
            raise ValueError(
                "waggle records each agent's command line in its permanent log, so it must not "
                "contain a key; put the key into an environment variable, and name that with "
                "--api-key-env NAME"
            )
        if option not in OPTIONS:
            subject = option if option.startswith("-") else "an argument"
            raise ValueError(f"{subject} is not one of its options: {', '.join(OPTIONS)}")
        value = attached_value if equals else next(remaining, None)
        if value is None:
            raise ValueError(f"{option} needs a value")
        yield option, value


def _parse_value(option: str, text: str) -> object:
    parse, expected = OPTIONS[option]
    try:
        return parse(text)
    except ValueError:
        raise ValueError(f"{option} takes {expected}") from None


def _parse_field(text: str) -> tuple[str, object]:
    """Return the name and the value in `NAME=VALUE`. A value that is not JSON is a string."""
    name, equals, value = text.partition("=")
    if not (name and equals):
        raise ValueError("--param takes NAME=VALUE")
    if name in _RESERVED_FIELDS:
        raise ValueError(f"--param cannot set {name}, which waggle controls")
    try:
        return name, json.loads(value, parse_constant=str)
    except ValueError, RecursionError:
        return name, value


@lru_cache(maxsize=64)  # each sample looks up its server several times
def is_http_url(url: str) -> bool:
    """Return whether `url` names a host to reach with HTTP or HTTPS."""
    try:
        parts = urlsplit(url)
        return parts.scheme in {"http", "https"} and bool(parts.hostname) and parts.port != 0
    except ValueError:  # the port or the address is malformed
        return False


def _check_base_url(provider: EndpointProvider, url: str) -> None:
    if not is_http_url(url):
        raise ValueError("--base-url takes a URL, such as http://127.0.0.1:8080/v1")
    parts = urlsplit(url)
    if "@" in parts.netloc or parts.query:
        raise ValueError(
            "waggle records each agent's command line in its permanent log, so its URL must not "
            f"have a password or a query; put such a URL into the variable {provider.url_variable}"
        )
