"""The ways in which a request to a forge fails."""

from __future__ import annotations

from typing import Literal, TypeAlias

from waggle.base.errors import WaggleError
from waggle.base.utils.text import format_local_time
from waggle.forge.model import ForgeLocation
from waggle.isolation.catalog.forges import FORGES

ForgeFailure: TypeAlias = Literal[
    "no_token", "bad_token", "missing_scope", "missing_repository", "missing_label", "not_found",
    "rejected", "rate_limited", "unreachable", "bad_response", "unknown_outcome",
]  # fmt: skip

_CODE_BY_FAILURE: dict[ForgeFailure, str] = {
    "no_token": "environment",
    "bad_token": "environment",
    "missing_scope": "environment",
    "missing_repository": "not_found",
    "missing_label": "not_found",
    "not_found": "not_found",
    "rejected": "invalid",
    "rate_limited": "unreachable",
    "unreachable": "unreachable",
    "bad_response": "unreachable",
    "unknown_outcome": "in_doubt",
}


class ForgeError(WaggleError):
    """A failed request to a forge. Only `unknown_outcome` may have changed something there.

    `status` is the HTTP status or 0, `detail` is the forge's own explanation, and `retry_at_ms` is
    the end of a rate limit. `needs_setting` marks an outage that lasts until a setting is changed.
    """

    def __init__(
        self,
        failure: ForgeFailure,
        message: str,
        next_step: str,
        *,
        status: int = 0,
        detail: str = "",
        retry_at_ms: int = 0,
    ) -> None:
        super().__init__(_CODE_BY_FAILURE[failure], message, next_step)
        self.failure = failure
        self.status = status
        self.detail = detail
        self.retry_at_ms = retry_at_ms
        self.needs_setting = False

    @property
    def affects_all_requests(self) -> bool:
        """Whether further requests in this round would fail in the same way."""
        return self.failure in {
            "no_token", "bad_token", "missing_repository", "rate_limited", "unreachable",
        }  # fmt: skip


def make_missing_label_error(repository: str, label: str) -> ForgeError:
    return ForgeError(
        "missing_label",
        f"{repository} has no label '{label}', so no issues were read",
        "Run `waggle forge init` to create the label, or correct `label` under [forge] in "
        ".waggle.toml.",
    )


def make_missing_repository_error(location: ForgeLocation) -> ForgeError:
    return ForgeError(
        "missing_repository",
        f"{location.url} has no repository {location.repository}, or the token cannot see it. "
        "Nothing was changed there",
        "Check the git remote's URL and `repository` under [forge] in .waggle.toml. If both are "
        "right, give the token's user access to the repository.",
        status=404,
    )


def make_rate_limit_error(location: ForgeLocation, retry_at_ms: int) -> ForgeError:
    # The inbox may show this message on a later day, so it always names the day.
    retry_at = format_local_time(retry_at_ms, now_ms=0)
    return ForgeError(
        "rate_limited",
        f"waggle has reached the rate limit of {location.url}, which allows no more requests "
        f"until {retry_at}. The request had no effect",
        "Run `waggle forge sync` after that time, which keeps what has been done and does the "
        "rest. If `waggle work` is running, it resumes by itself.",
        retry_at_ms=retry_at_ms,
    )


def make_outage_error(
    location: ForgeLocation, request: str, reason: str, *, may_have_written: bool, status: int = 0
) -> ForgeError:
    """Return the error for a request that got no answer, or a server error."""
    reason = reason.removesuffix(".")
    if may_have_written:
        return ForgeError(
            "unknown_outcome",
            f"{location.url} did not confirm the request {request}, so waggle cannot tell whether "
            f"it was carried out: {reason}",
            "Run `waggle forge sync`, which checks what happened before it repeats anything.",
            status=status,
        )
    next_step = (
        f"Check your network and whether {location.url} is up, then run `waggle forge sync`."
    )
    lacks_certificate = "CERTIFICATE_VERIFY_FAILED" in reason
    if lacks_certificate:
        next_step = (
            "Set SSL_CERT_FILE to a file with the certificate of the authority that signed the "
            f"certificate of {location.url}."
        )
    error = ForgeError(
        "unreachable",
        f"{location.url} is unavailable, so the request {request} had no effect: {reason}",
        next_step,
        status=status,
    )
    error.needs_setting = lacks_certificate
    return error


def make_bad_response_error(location: ForgeLocation, request: str, reason: str) -> ForgeError:
    return ForgeError(
        "bad_response",
        f"waggle cannot use the response of {location.url} to the request {request}: {reason}",
        f"Check that {location.url} is the current address of a {FORGES[location.kind].name} "
        "server, and correct the remote's URL or [forge] in .waggle.toml if it is not.",
    )


def make_redirect_error(location: ForgeLocation, request: str) -> ForgeError:
    error = ForgeError(
        "bad_response",
        f"the repository may have moved: {location.url} answered {request} with a redirect that "
        "waggle cannot follow, so the request had no effect",
        "If it was renamed or transferred, run `waggle forge init` and commit the new name, which "
        "keeps all tasks. Otherwise correct `url` under [forge] in .waggle.toml.",
    )
    error.needs_setting = True
    return error


def make_refusal_error(
    location: ForgeLocation, request: str, status: int, detail: str, token_source: str
) -> ForgeError:
    """Return the error for a 4xx response that is not a rate limit."""
    reason = f"HTTP {status}: {detail}" if detail else f"HTTP {status}"
    requirements = location.traits.token_requirements
    failure: ForgeFailure
    if status == 401:
        failure = "bad_token"
        message = f"{location.url} rejected the token from {token_source} ({reason})"
        next_step = (
            f"The token is wrong or has expired. Replace it with one that has {requirements}."
        )
    elif status == 403:
        failure = "missing_scope"
        message = (
            f"the token from {token_source} lacks a permission that the request {request} needs "
            f"({reason})"
        )
        next_step = (
            f"Use a token that has {requirements}, of a user with write access to "
            f"{location.repository}."
        )
    else:
        failure = "not_found" if status in {404, 410} else "rejected"
        message = f"{location.url} refused the request {request} ({reason})"
        next_step = (
            f"Check the issue or pull request on {location.url}, then run `waggle forge sync`."
        )
    return ForgeError(
        failure, f"{message}. The request changed nothing", next_step, status=status, detail=detail
    )
