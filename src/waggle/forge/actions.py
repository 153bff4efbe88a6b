"""What a stage of the reconciler returns, and the actions that the stages share.

An action is a value. Planning creates it without I/O, a dry run only describes it, and applying it
twice has the same effect as applying it once.
"""

from __future__ import annotations

from collections.abc import Callable

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.actions import UserAction
from waggle.base.errors import WaggleError
from waggle.base.utils.model import Model
from waggle.core.log.format.entry import Body
from waggle.core.task_actions import build_reject_action
from waggle.forge.errors import ForgeError
from waggle.forge.lease import LeaseLostError
from waggle.forge.model import Comment, Issue, PullRequest
from waggle.forge.round import Round, format_marker
from waggle.workqueue.attention.forge_waits import ForgeWait
from waggle.workqueue.integration.push_errors import PushRefusedError
from waggle.workqueue.landing.landing import HookRejectedError

LABEL_COLOR = "#d93f0b"
_PASSING_CODES = frozenset({"unreachable", "in_doubt", "busy", "behind", "undecided", "not_run"})
"""The errors that usually end without a person."""


class Action(Struct, frozen=True, kw_only=True):
    """One change to the log, the forge or the remote."""

    subject: str
    """What it concerns, such as `issue #3`. After a failure, the subject is left for next round."""

    def describe(self) -> str:
        """Return an imperative phrase, such as `open a pull request`."""
        raise NotImplementedError

    def apply(self, round_: Round, /) -> None:
        """Make the change, or raise `WaggleError`."""
        raise NotImplementedError


class RoundFailure(Model, frozen=True, kw_only=True):
    """Something that a round could not read or do."""

    subject: str
    action: str = ""
    """The action that failed, or empty if reading failed."""
    code: str
    message: str
    next_step: str
    forge_failure: str = ""
    """How the request failed, if it was one to the forge."""
    may_pass: bool = False
    remedies: tuple[UserAction, ...] = ()
    """What a person can do, if that is known better than from `next_step`."""
    candidate: str | None = None
    """The candidate that was refused."""

    @classmethod
    def from_error(cls, subject: str, error: WaggleError, action: str = "") -> RoundFailure:
        failure = cls(
            subject=subject,
            action=action,
            code=error.code,
            message=error.message,
            next_step=error.next_step,
            may_pass=error.code in _PASSING_CODES,
        )
        if isinstance(error, ForgeError):
            may_pass = failure.may_pass and not error.needs_setting
            return replace(failure, forge_failure=error.failure, may_pass=may_pass)
        if isinstance(error, PushRefusedError):
            refusal = error.refusal
            return replace(failure, remedies=refusal.remedies, candidate=refusal.candidate)
        if isinstance(error, HookRejectedError):
            return replace(
                failure,
                may_pass=error.is_retried,
                remedies=(build_reject_action(error.candidate),),
                candidate=error.candidate,
            )
        return failure


class Plan(Struct, frozen=True, kw_only=True):
    """The actions that would bring the log and the forge into agreement, in order."""

    actions: tuple[Action, ...] = ()
    failures: tuple[RoundFailure, ...] = ()
    """The items that could not be observed. Nothing is planned for them."""
    notes: tuple[str, ...] = ()
    """What a person should know, one line each."""
    waits: tuple[ForgeWait, ...] = ()
    """What does not go on until a person acts."""
    is_partial: bool = False
    """Whether the stage stopped observing early, so that what it has found is recorded first."""
    stopped_by: WaggleError | None = None
    """The fatal error that made it stop, which ends the round once the actions are applied."""


StagePlanner = Callable[[Round], Plan]
"""Observes without writing anything, and then plans."""


def is_fatal(error: WaggleError) -> bool:
    """Return whether every further request of the round would fail too."""
    if isinstance(error, ForgeError):
        return error.affects_all_requests
    return isinstance(error, LeaseLostError)


class AppendEntries(Action, frozen=True, kw_only=True):
    """Append entries to the log in one transaction."""

    summary: str
    bodies: tuple[Body, ...]

    def describe(self) -> str:
        return self.summary

    def apply(self, round_: Round, /) -> None:
        round_.append(*self.bodies)


class PostComment(Action, frozen=True, kw_only=True):
    """Post a comment, unless the issue or pull request has one for `key`."""

    item: Issue | PullRequest
    key: str
    text: str
    """Markdown in which other people's text is already escaped."""
    summary: str = "post a comment"

    def describe(self) -> str:
        return self.summary

    def apply(self, round_: Round, /) -> None:
        # Another device may have posted it since the plan was made, if the lease ran out.
        item = self._read_item(round_)
        if item is None or self._list_copies(round_, item):
            return
        round_.confirm_lease()
        posted = round_.driver.create_comment(item, f"{self.text}\n\n{format_marker(self.key)}")
        # No lease stops a request that is on its way. If two arrive, the later one is taken back.
        item = self._read_item(round_)
        if item is not None and any(
            copy.id < posted.id for copy in self._list_copies(round_, item)
        ):
            round_.driver.delete_comment(item, posted)

    def _read_item(self, round_: Round) -> Issue | PullRequest | None:
        if isinstance(self.item, Issue):
            return round_.driver.get_issue(self.item.number)
        return round_.driver.get_pull_request(self.item.number)

    def _list_copies(self, round_: Round, item: Issue | PullRequest) -> list[Comment]:
        comments = round_.driver.list_comments(item)
        return [comment for comment in comments if round_.is_own_comment(comment, self.key)]


class AddLabel(Action, frozen=True, kw_only=True):
    """Put a label on an issue or a pull request, and define the label if necessary."""

    item: Issue | PullRequest
    label: str

    def describe(self) -> str:
        return f"add the label {self.label}"

    def apply(self, round_: Round, /) -> None:
        round_.driver.create_label(self.label, LABEL_COLOR, "")
        round_.driver.add_label(self.item, self.label)


class RemoveLabel(Action, frozen=True, kw_only=True):
    """Take a label off an issue or a pull request."""

    item: Issue | PullRequest
    label: str

    def describe(self) -> str:
        return f"remove the label {self.label}"

    def apply(self, round_: Round, /) -> None:
        round_.driver.remove_label(self.item, self.label)
