"""Explain why a remote did not take the commits that were to land, and what to do instead."""

from __future__ import annotations

import re

from msgspec import Struct

from waggle.base.actions import UserAction
from waggle.base.errors import NotAllowedError, WaggleError
from waggle.base.git.locate import Repository
from waggle.base.git.refusals import COMMIT_CAUSES, CONTENT_CAUSES
from waggle.base.git.remote_errors import RemoteProblem, find_prompt_step
from waggle.base.utils.text import shorten_id
from waggle.isolation.worktree.commits import list_file_changes, open_common_git
from waggle.workqueue.integration.branch import parse_landed_candidates

_REASONS = {"secret": "it contains a secret", "size": "a file is too large"}
_NEXT_STEPS = {
    "full": "The remote is full. Free some space on it or raise its quota, and then try again.",
    "readonly": "The repository is read-only. Make it writable on its host, and then try again.",
    "shallow": "This is a shallow clone. Run `git fetch --unshallow`, and then try again.",
}


class PushRefusal(Struct, frozen=True, kw_only=True):
    """Why a remote has refused a push, and what a person can do about it."""

    explanation: str
    """The remote's own words, which are untrusted."""
    is_rule: bool
    """Whether a hook or a rule refused it, and not this device's credentials or a full disk."""
    is_about_branch: bool = False
    """Whether another branch may take the same commits."""
    candidate: str | None = None
    """The candidate that the remote objects to, if that is known."""
    remedies: tuple[UserAction, ...]


class PushRefusedError(NotAllowedError):
    """A remote or the `pre-push` hook has refused a push, and would refuse it again."""

    refusal: PushRefusal


def is_refused(failure: RemoteProblem) -> bool:
    """Return whether the remote certainly took nothing, and would refuse the same push again."""
    return failure.refusal is not None or failure.kind in {"denied", "readonly", "layout", "full"}


def make_unconfirmed_push_error(remote: str, branch: str, failure: RemoteProblem) -> WaggleError:
    """Return the error for a push that got no definite answer."""
    return WaggleError(
        "unreachable",
        f"waggle cannot tell whether {branch} was updated, because the push to {remote} was not "
        f"confirmed: {failure.text}",
        f"{failure.next_step} Then run the command again. That is safe, because nothing lands "
        "twice.",
    )


def describe_refusal(
    repository: Repository, failure: RemoteProblem, base: str, tip: str, otherwise: str
) -> PushRefusal:
    """Return the refusal of the commits `base..tip`. See `advise_on_refused_push`."""
    candidate, is_file_named = _find_refused_candidate(repository, failure.text, base, tip)
    reason = _explain_content_rule(failure, is_file_named=is_file_named)
    if reason:
        remedies = _list_content_remedies(failure, candidate, reason)
    else:
        advice = advise_on_refused_push(repository, failure, base, tip, otherwise)
        remedies = [UserAction(label=advice)]
    return PushRefusal(
        explanation=failure.text,
        is_rule=failure.refusal is not None,
        is_about_branch=not reason and failure.refusal in {"protected", "other"},
        candidate=candidate if reason else None,
        remedies=tuple(remedies),
    )


def _explain_content_rule(failure: RemoteProblem, *, is_file_named: bool) -> str:
    """Return the reason for rejecting a candidate if the rule is about files, or else ""."""
    if failure.refusal in CONTENT_CAUSES or (failure.refusal == "other" and is_file_named):
        return f"the host refused it: {_REASONS.get(failure.refusal, 'a file breaks a rule')}"
    return ""


def _list_content_remedies(
    failure: RemoteProblem, candidate: str | None, reason: str
) -> list[UserAction]:
    remedies = [
        UserAction(
            label=(
                "Reject the change that the git host objects to, so that the other changes can land"
            )
        )
    ]
    if candidate:
        remedies[0] = UserAction(
            label="Reject the change",
            command="reject",
            operands=(shorten_id(candidate),),
            options=(("reason", reason),),
            outcome="reject the change that the git host objects to, so that the others can land",
        )
    if failure.refusal == "secret":
        remedies.append(UserAction(label=_advise_on_false_alarm(failure)))
    return remedies


def _advise_on_false_alarm(failure: RemoteProblem) -> str:
    place = f"at {failure.link}" if failure.link else "on the git host"
    return f"If what the host found is not a secret, allow it {place} and try again"


def advise_on_refused_push(
    repository: Repository, failure: RemoteProblem, base: str, tip: str, otherwise: str
) -> str:
    """Return the next step after the commits `base..tip` were refused.

    `otherwise` is the step for a rule about the branch, not about the commits or the repository.
    """
    see_link = f" See {failure.link}" if failure.link else ""
    candidate, is_file_named = _find_refused_candidate(repository, failure.text, base, tip)
    if reason := _explain_content_rule(failure, is_file_named=is_file_named):
        name = shorten_id(candidate) if candidate else "CANDIDATE"
        reject = (
            f"`waggle reject {name} --reason '{reason}'` to reject the change that the host "
            "objects to. The other changes can then land."
        )
        if failure.refusal == "secret":
            return f"{_advise_on_false_alarm(failure)}. Otherwise, run {reject}"
        return f"Run {reject}{see_link}"
    if failure.refusal in COMMIT_CAUSES:
        commit_yourself = (
            "the tested changes yourself, in the form that the host's rule requires: on an "
            f"up-to-date branch, run `git merge --squash {tip[:12]}`, `git commit` and `git push`. "
            "waggle will recognize that they have landed."
        )
        if failure.refusal == "signature":
            return (
                "Set up signing with a key that the host knows and run `git config commit.gpgsign "
                f"true`, so that waggle signs what it lands. Or commit {commit_yourself}{see_link}"
            )
        return f"Commit {commit_yourself}{see_link}"
    if failure.kind == "denied" and failure.refusal is None:
        otherwise = find_prompt_step(failure.text) or (
            f"Check that `git push` works here with your credentials first. If it does: {otherwise}"
        )
    elif "gerrit" in failure.text.lower():
        otherwise = (
            "This host seems to be Gerrit. To send the changes for review there, run `git push "
            f"REMOTE {tip[:12]}:refs/for/BRANCH`."
        )
    return _NEXT_STEPS.get(failure.kind, otherwise) + see_link


def _find_refused_candidate(
    repository: Repository, explanation: str, base: str, tip: str
) -> tuple[str | None, bool]:
    """Return the candidate that the host means, if that is clear, and whether it names a file."""
    git, commit_by_candidate = open_common_git(repository), dict[str, str]()
    for record in git.run_text("log", "-z", "--format=%H %B", f"{base}..{tip}").split("\0"):
        commit, _, message = record.partition(" ")
        commit_by_candidate |= dict.fromkeys(parse_landed_candidates([message]), commit)
    by_path = [
        candidate
        for candidate, commit in commit_by_candidate.items()
        if any(
            re.search(rf"(?<![\w.-]){re.escape(change.path)}(?![\w/-]|\.\w)", explanation)
            for change in list_file_changes(repository, f"{commit}^", commit)
        )
    ]
    suspects = by_path or list(commit_by_candidate)
    by_commit = [item for item in suspects if commit_by_candidate[item][:7] in explanation]
    if by_commit or by_path or len(suspects) == 1:
        return (by_commit or suspects)[-1], bool(by_path)  # the oldest comes last
    return None, False
