"""What only GitHub's GraphQL API offers: edits, resolved threads, drafts and an app's login."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from typing import Any

import msgspec

from waggle.base.utils.model import Model
from waggle.base.utils.parsing import prepare_type
from waggle.forge.errors import ForgeError, ForgeFailure
from waggle.forge.http import HttpClient

BOT_SUFFIX = "[bot]"
"""Ends the login of an app in the REST API. No user's login can contain it."""

VIEWER_QUERY = "query { viewer { login } }"
EDITS_QUERY = """
query($owner: String!, $name: String!, $number: Int!) {
  repository(owner: $owner, name: $name) {
    issue(number: $number) {
      lastEditedAt
      userContentEdits(first: 100) { totalCount nodes { editedAt editor { __typename login } } }
    }
  }
}"""
THREADS_QUERY = """
query($owner: String!, $name: String!, $number: Int!) {
  repository(owner: $owner, name: $name) {
    pullRequest(number: $number) {
      reviewThreads(first: 100) {
        nodes { isResolved comments(first: 1) { nodes { fullDatabaseId } } }
      }
    }
  }
}"""
DRAFT_MUTATION = """
mutation($id: ID!) { convertPullRequestToDraft(input: {pullRequestId: $id}) { clientMutationId } }
"""
READY_MUTATION = """
mutation($id: ID!) {
  markPullRequestReadyForReview(input: {pullRequestId: $id}) { clientMutationId }
}"""

_FAILURE_BY_TYPE: dict[str, tuple[ForgeFailure, str]] = {
    # GitHub uses both names.
    "RATE_LIMIT": ("rate_limited", "Run the command again when the hourly limit has been reset."),
    "RATE_LIMITED": ("rate_limited", "Run the command again when the hourly limit has been reset."),
    "FORBIDDEN": (
        "missing_scope",
        "Give the token write access to Issues, Pull requests and, for drafts, Contents.",
    ),
    "INSUFFICIENT_SCOPES": ("missing_scope", "Give the token the `repo` scope."),
    "NOT_FOUND": ("not_found", "Run `waggle forge sync` to read the current state."),
}


class _Error(Model, frozen=True):
    message: str
    type: str = ""


class _Result(Model, frozen=True):
    data: Any = None
    errors: tuple[_Error, ...] = ()


class _Actor(Model, frozen=True):
    login: str
    kind: str = msgspec.field(name="__typename", default="")


class _Edit(Model, frozen=True, rename="camel"):
    edited_at: datetime
    editor: _Actor | None


class _Edits(Model, frozen=True, rename="camel"):
    total_count: int
    nodes: tuple[_Edit | None, ...]


class _Issue(Model, frozen=True, rename="camel"):
    last_edited_at: datetime | None
    user_content_edits: _Edits | None


def _run_document[T](
    client: HttpClient,
    purpose: str,
    document: str,
    variables: Mapping[str, object],
    result_type: type[T],
) -> T:
    """Return the data that `document` selects. GraphQL reports its errors with status 200."""
    url = f"{client.location.api_url.removesuffix('/v3')}/graphql"
    body = {"query": document, "variables": variables}
    is_write = document.lstrip().startswith("mutation")
    result = client.send("POST", url, _Result, body, is_write=is_write)
    failure: ForgeFailure = "rejected"
    next_step = "Run `waggle forge sync` to try again."
    if result.errors:
        reason = result.errors[0].message
        failure, next_step = _FAILURE_BY_TYPE.get(result.errors[0].type, (failure, next_step))
    else:
        try:
            return msgspec.convert(result.data, prepare_type(result_type))
        except msgspec.ValidationError as error:
            failure, reason = "bad_response", str(error)
    detail = client.clean_text(reason)
    raise ForgeError(failure, f"GitHub did not {purpose}: {detail}", next_step, detail=detail)


def _locate_item(client: HttpClient, number: int) -> dict[str, object]:
    owner, _, name = client.location.repository.partition("/")
    return {"owner": owner, "name": name, "number": number}


def get_app_login(client: HttpClient) -> str:
    """Return the login under which an installation token acts, such as `github-actions[bot]`."""
    data = _run_document(client, "name the token's app", VIEWER_QUERY, {}, dict[str, _Actor])
    return data["viewer"].login.removesuffix(BOT_SUFFIX) + BOT_SUFFIX if "viewer" in data else ""


def list_body_editors(client: HttpClient, number: int, since: datetime) -> list[str]:
    """Return who edited the body of an issue at or after `since`, with "" for anyone unknown."""
    purpose = f"list the edits of issue #{number}"
    data = _run_document(
        client, purpose, EDITS_QUERY, _locate_item(client, number), dict[str, dict[str, _Issue]]
    )
    issue = data.get("repository", {}).get("issue")
    if issue is None:
        return [""]
    if issue.last_edited_at is None or issue.last_edited_at < since:
        return []
    history = issue.user_content_edits or _Edits(0, ())
    edits = [edit for edit in history.nodes if edit]
    editors = [_format_login(edit.editor) for edit in edits if edit.edited_at >= since]
    # GitHub keeps 100 revisions, so someone could push an edit out of the history.
    is_complete = len(edits) == history.total_count < 100
    return editors if editors and is_complete else [*editors, ""]


def list_resolved_threads(client: HttpClient, number: int) -> list[int]:
    """Return the first comment of each thread of a pull request that is known to be resolved."""
    try:
        data = _run_document(
            client, "list the threads", THREADS_QUERY, _locate_item(client, number), dict[str, Any]
        )
        return [
            int(thread["comments"]["nodes"][0]["fullDatabaseId"])
            for thread in data["repository"]["pullRequest"]["reviewThreads"]["nodes"]
            if thread["isResolved"]
        ]
    except ForgeError, LookupError, TypeError, ValueError:
        return []  # It is better to repeat a resolved comment than to hold back the review.


def _format_login(actor: _Actor | None) -> str:
    """Return the login as the REST API has it, so that an app is not taken for a user."""
    if actor is None:
        return ""
    return actor.login.removesuffix(BOT_SUFFIX) + BOT_SUFFIX * (actor.kind == "Bot")


def set_draft(client: HttpClient, number: int, node_id: str, *, is_draft: bool) -> None:
    """Convert a pull request to a draft, or mark it as ready for review."""
    purpose = f"mark pull request #{number} as {'a draft' if is_draft else 'ready for review'}"
    document = DRAFT_MUTATION if is_draft else READY_MUTATION
    _run_document(client, purpose, document, {"id": node_id}, dict[str, object])
