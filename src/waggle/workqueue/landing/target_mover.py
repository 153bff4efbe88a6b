"""Move a target between two entries of the log: the intent, and the outcome.

If the process dies in between and the target lacks the change, nobody can tell whether it never
arrived or was removed. The intent then keeps workers from landing it again.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

from msgspec import Struct

from waggle.base.actions import Reason
from waggle.base.errors import WaggleError
from waggle.base.git.remote_errors import find_prompt_step
from waggle.base.utils.text import end_sentence
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.votes.candidate_entries import split_candidates
from waggle.isolation.worktree import lfs
from waggle.workqueue.integration.push_errors import PushRefusedError
from waggle.workqueue.integration.remote_branches import try_fetch_branch
from waggle.workqueue.integration.target import Target, move_target, reread_target
from waggle.workqueue.landing.host_notices import HostNotice, clean_host_text, record_host_notice
from waggle.workqueue.landing.landing_holds import require_no_hold, require_still_wanted
from waggle.workqueue.landing.landing_refusals import (
    RefusedLanding,
    forget_refused_landing,
    record_refused_landing,
)
from waggle.workqueue.records.branch import (
    RECORDING_AGENT,
    LandingEntry,
    LandingRefused,
    LandingStarted,
    ResultLanded,
)
from waggle.workqueue.scheduling.landing_locks import hold_landing_lock

_REFUSAL_CODES = frozenset({"busy", "not_allowed", "would_lose"})
"""The errors after which the target is known not to have moved."""


class TargetMover(Struct, frozen=True, kw_only=True):
    """One landing of some candidates."""

    target: Target
    candidates: Sequence[str]
    open_space: Callable[[], LocalSpace]
    send_log: Callable[[], bool]
    """Pushes this device's log, and returns whether every remote has it."""
    warn: Callable[[str], None]
    is_unattended: bool = False
    """Whether no person asked for it, so that a pause or an unsent log stops it."""

    def move_and_record(self, commit: str, environ: Mapping[str, str]) -> HostNotice | None:
        """Move the target to `commit`, after its Git LFS content, and return the host's notice.

        Raise as `move_target` does, and if the log no longer allows the landing.
        """
        target = self.target
        with self.open_space() as space, hold_landing_lock(space.store_dir):
            if target.remote:
                lfs.push_content_of_commits(
                    space.repository, target.remote, target.commit, commit, environ
                )
            require_no_hold(
                space, reread_target(space.repository, target), is_unattended=self.is_unattended
            )
            require_still_wanted(space, self.candidates)
            self._record_intent(space, commit, environ)
            try:
                message = move_target(space.repository, target, commit, environ)
            except WaggleError as error:
                if isinstance(error, PushRefusedError):
                    self._record_refusal(space, error)
                if error.code in _REFUSAL_CODES:
                    self._record_and_send(space, LandingRefused, commit)
                raise
            forget_refused_landing(space.store_dir, target.name)
            notice = record_host_notice(space, target.remote or "", target.name, commit, message)
            self._record_and_send(space, ResultLanded, commit)
        return notice

    def record_refusal(self, error: PushRefusedError) -> None:
        """Keep the refusal of this landing's push for the list of what needs a person."""
        with self.open_space() as space:
            self._record_refusal(space, error)

    def _record_refusal(self, space: LocalSpace, error: PushRefusedError) -> None:
        refusal = error.refusal
        problem = end_sentence(clean_host_text(space, error.message))
        cause = f"The last attempt to land changes on {self.target.name} failed: {problem}"
        landing = RefusedLanding(
            onto=self.target.name,
            reason=Reason(cause, refusal.remedies),
            candidates=(refusal.candidate,) if refusal.candidate else tuple(self.candidates),
            is_about_branch=refusal.is_about_branch,
            since_ms=space.runtime.now_ms(),
        )
        record_refused_landing(space.store_dir, landing)

    def _record_intent(self, space: LocalSpace, commit: str, environ: Mapping[str, str]) -> None:
        target = self.target
        if target.remote and target.is_stale:
            # A push to a remote that does not answer would only leave the landing in doubt.
            failure = try_fetch_branch(space.repository, target.remote, target.name, environ)
            if failure is not None:
                # The user's own `git fetch` can ask for a password, and then shows no error.
                otherwise = (
                    f"To see why, run `git fetch {target.remote}`. Once that works, run `waggle "
                    "land` again."
                )
                raise WaggleError(
                    "unreachable",
                    f"nothing landed, because waggle could not fetch {target.name} from "
                    f"{target.remote}",
                    find_prompt_step(failure.text) or otherwise,
                )
        if self._record_and_send(space, LandingStarted, commit):
            return
        if not self.is_unattended:
            self.warn(
                "waggle could not push its log, but continues with the landing. Your other "
                "devices will have no record of this landing until this device syncs. To try "
                "that again, run `waggle sync`."
            )
        elif not self.send_log():  # the worker's own sync may have been in the way
            self._record_and_send(space, LandingRefused, commit)
            raise WaggleError(
                "unreachable",
                "nothing landed, because waggle could not push its log. A worker lands changes "
                "only after it has announced the landing to your other devices through that log",
                "To see why the push failed, run `waggle sync`. To land the changes without "
                "announcing them first, run `waggle land`.",
            )

    def _record_and_send(self, space: LocalSpace, kind: type[LandingEntry], commit: str) -> bool:
        """Append a step of this landing. Return False if a remote should have it and does not."""
        is_local = self.target.remote is None
        for batch in split_candidates(self.candidates):
            body = kind(candidates=batch, commit=commit, onto=self.target.name, local=is_local)
            space.append(Draft(body=body), RECORDING_AGENT)
        return is_local or self.send_log()
