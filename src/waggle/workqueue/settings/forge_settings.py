"""The `[forge]` table of `.waggle.toml`.

The table is part of the project's policy, so `policy.py` reads it from the target branch.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Annotated, Any, Literal, get_args
from urllib.parse import urlsplit

import msgspec
from msgspec import Meta, Struct

from waggle.base.utils.parsing import prepare_type
from waggle.base.utils.text import describe_validation_error
from waggle.isolation.catalog.forges import FORGES, ForgeKind

ForgeMode = Literal["task", "batch"]
DEFAULT_LABEL = "waggle"
NEEDS_HUMAN_LABEL = "needs-human"
REQUIRED_SETTINGS = ("kind", "url", "repository")

_REPOSITORY = re.compile(r"[\w.+-]+(/[\w.+-]+)+", re.ASCII)
_HOST = re.compile(r"[\w.:-]+", re.ASCII)


class ForgeSettings(Struct, frozen=True, kw_only=True):
    """Where a project's issues and pull requests are, and how waggle uses them."""

    kind: ForgeKind
    url: Annotated[str, Meta(max_length=300)]
    """The forge's home page, such as `https://github.com`, rather than its API."""
    repository: Annotated[str, Meta(max_length=300)]
    """`OWNER/NAME`. On GitLab, the owner can be a path of groups."""
    label: Annotated[str, Meta(max_length=50)] = DEFAULT_LABEL
    """Issues with this label become tasks."""
    mode: ForgeMode = "task"
    """Whether each task gets its own pull request, or all of `waggle/next` shares one."""
    max_pull_requests: Annotated[int, Meta(ge=1, le=100)] = 5
    """How many pull requests can be open at the same time."""
    ci_rounds: Annotated[int, Meta(ge=0, le=20)] = 2
    """How many times failing CI goes back to the agent, for one pull request."""
    review_rounds: Annotated[int, Meta(ge=0, le=20)] = 3
    """How many times requested changes go back to the agent, for one pull request."""
    ignore_checks: tuple[str, ...] = ()
    """Globs for the names of checks that no agent can fix, such as that of a CLA."""
    trusted_reviewers: tuple[str, ...] = ()
    """The bots whose reviews count although they have no write access."""
    poll_seconds: Annotated[int, Meta(ge=1, le=86_400)] = 60
    """How often `waggle work` polls the forge."""


def find_invalid_setting(table: object) -> str | None:
    """Describe the first invalid value in a `[forge]` table, which may still be incomplete."""
    if not isinstance(table, Mapping):
        return "forge must be a table that starts with the line [forge]"
    for name, choices in (("kind", get_args(ForgeKind)), ("mode", get_args(ForgeMode))):
        if name in table and table[name] not in choices:
            return f"forge.{name}: {table[name]!r} is not one of {', '.join(choices)}"
    placeholders = {"kind": min(FORGES), "url": "https://example.com", "repository": "owner/name"}
    try:
        settings = msgspec.convert(placeholders | dict(table), prepare_type(ForgeSettings))
    except msgspec.ValidationError as error:
        return f"forge.{describe_validation_error(error)}"
    return _find_invalid_text(
        settings, allows_subgroups="kind" not in table or FORGES[settings.kind].has_subgroups
    )


def list_missing_settings(table: Mapping[str, Any]) -> list[str]:
    """Return the required settings that a `[forge]` table lacks."""
    return [name for name in REQUIRED_SETTINGS if name not in table]


def is_repository_name(name: str) -> bool:
    """Return whether `name` has the form OWNER/NAME, and so is safe in the path of a URL."""
    return bool(_REPOSITORY.fullmatch(name)) and not {".", ".."} & {*name.split("/")}


def _find_invalid_text(settings: ForgeSettings, *, allows_subgroups: bool) -> str | None:
    if not _is_plain_web_address(settings.url):
        # The value is not repeated, because it may contain a password.
        return "forge.url must be an address such as https://github.com, with no user name or query"
    if not is_repository_name(settings.repository) or (
        settings.repository.count("/") > 1 and not allows_subgroups
    ):
        return f"forge.repository: {settings.repository!r} does not have the form OWNER/NAME"
    label = settings.label
    # Forges filter issues by a comma-separated list of labels.
    if not label or label != label.strip() or "," in label or not label.isprintable():
        return f"forge.label: {label!r} must be a name without commas or surrounding spaces"
    if label.casefold() == NEEDS_HUMAN_LABEL:
        return f"forge.label: waggle uses {label!r} to mark work that needs a person"
    return None


def _is_plain_web_address(url: str) -> bool:
    try:
        parts = urlsplit(url)
        port = parts.port
    except ValueError:  # a port that is not a number, or a stray bracket
        return False
    return (
        parts.scheme in {"http", "https"}
        and _HOST.fullmatch(parts.hostname or "") is not None
        and port != 0
        and url.isprintable()
        and not {*"@?# \\"} & {*url}
    )
