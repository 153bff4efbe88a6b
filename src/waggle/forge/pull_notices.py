"""The comments that waggle posts about pull requests. Other people's text is escaped here."""

from __future__ import annotations

from collections.abc import Collection

from waggle.base.actions import UserAction
from waggle.base.utils.markdown import escape_markdown
from waggle.base.utils.text import format_truncated_list, shorten_id
from waggle.core.task_actions import (
    build_approve_action,
    build_reject_action,
    build_show_action,
)
from waggle.forge.pull_model import Notice
from waggle.workqueue.settings.forge_settings import NEEDS_HUMAN_LABEL


def describe_ci_change(task: str, candidate: str, paths: Collection[str]) -> Notice:
    """Explain how to approve a candidate that would change what runs in CI."""
    name, files = shorten_id(candidate), escape_markdown(format_truncated_list(sorted(paths), 5))
    return Notice(
        f"ci-files-{candidate}",
        f"candidate {name} needs approval, because it changes CI files",
        f"waggle has not pushed the agent's change (candidate {name}), because it changes CI "
        f"files ({files}). Your CI would run them as soon as the branch is pushed, so a person "
        f"has to approve the change first.\n\nTo read it, run `waggle diff {name}` in a clone "
        f"that runs waggle. To have it pushed, run `waggle approve {name}`. To turn it down, run "
        f"`waggle reject {name} --reason TEXT`.",
        remedies=(
            build_approve_action(candidate, outcome="approve the change and have it pushed"),
            build_reject_action(candidate),
            build_show_action(candidate, "See the change", "read the change first"),
        ),
        cause=(
            f"waggle has not pushed the agent's change (candidate {name}), because it changes CI "
            "files. Your CI would run them as soon as the branch is pushed, so you have to "
            "approve the change first."
        ),
        task=task,
        candidate=candidate,
    )


def describe_empty_change(candidate: str, target: str) -> Notice:
    """Explain why a finished task has no pull request."""
    name = shorten_id(candidate)
    return Notice(
        f"no-change-{candidate}",
        f"candidate {name} changes nothing",
        "waggle opens no pull request for this issue, because the agent's work (candidate "
        f"{name}) changes nothing in {escape_markdown(target)}. The task counts as finished. To "
        f"see the details, run `waggle show {name}`. If nothing is missing, close the issue. "
        f"Otherwise run `waggle reject {name} --reason TEXT`.",
        remedies=(
            UserAction(label="If nothing is missing, close the issue"),
            build_reject_action(candidate),
        ),
        cause=(
            "waggle opens no pull request for this issue, because the agent's work (candidate "
            f"{name}) changes nothing in {target}. The task counts as finished, but the issue is "
            "still open."
        ),
        candidate=candidate,
    )


def describe_foreign_branch(branch: str, commit: str) -> Notice:
    """Explain that someone else's commits are in the way of a pull request."""
    text = (
        f"waggle cannot open a pull request for the agent's change, because the branch `{branch}` "
        "has commits that waggle did not make. waggle has not touched that branch. Once you "
        "rename or delete it, waggle opens the pull request."
    )
    return Notice(
        f"foreign-branch-{commit}", f"{branch} has someone else's commits", text, cause=text
    )


def describe_refused_commit(candidate: str, hook_quote: str) -> Notice:
    """Say that a commit hook refused a candidate. `hook_quote` is already Markdown."""
    name = shorten_id(candidate)
    return Notice(
        f"refused-commit-{candidate}",
        f"a hook refused candidate {name}",
        f"waggle has not pushed the agent's change (candidate {name}), because one of the "
        f"project's commit hooks refused it:\n\n{hook_quote}\n\nTo see the change, run `waggle "
        f"diff {name}` in a clone that runs waggle. Unless a person has approved the change, it "
        "counts as a failed attempt.",
    )


def describe_refused_push(branch: str, candidate: str, hook_quote: str) -> Notice:
    """Say that the remote refused a push. `hook_quote` is already Markdown."""
    name = shorten_id(candidate)
    return Notice(
        f"refused-push-{candidate}",
        f"the remote refused candidate {name}",
        f"waggle could not push the agent's change (candidate {name}) to `{branch}`. The remote "
        f"refused the push:\n\n{hook_quote}\n\nwaggle keeps trying, so if a rule of the remote is "
        f"at fault, change that rule. If the change is at fault, run `waggle reject {name} "
        "--reason TEXT` to have an agent make another.",
    )


def describe_takeover(number: int, cause: str) -> Notice:
    """Say that waggle no longer changes a pull request, because of `cause`.

    `cause` goes into the comment's marker, so rewording one would post the comment again.
    """
    return Notice(
        f"taken-over-{number}-{cause}",
        "waggle leaves it to a person",
        f"waggle leaves this pull request to you, because {escape_markdown(cause)}. Until that is "
        "undone, waggle pushes nothing to it and passes no comments to the agent. You can "
        "finish, merge or close it yourself.",
    )


def describe_needs_human(key: str, head: str, reason: str, details: str = "") -> Notice:
    """Say what waggle leaves to a person at commit `head`. `details` is already Markdown."""
    advice = (
        "You can push a fix, run a flaky check again, merge the pull request as it is, or close "
        f"it. To have the agent try again, remove the label `{NEEDS_HUMAN_LABEL}`. If `ci_rounds` "
        "or `review_rounds` in `.waggle.toml` allows 0 revisions, raise it first."
    )
    opening = (
        f"This pull request needs a person, because {escape_markdown(reason)}. The agent will not "
        f"try to resolve that by itself. This refers to commit {head[:10]}."
    )
    text = "\n\n".join(filter(None, (opening, details, advice)))
    return Notice(f"needs-human-{key}", "it needs a person", text)


def describe_failed_revision(key: str, reason: str, details: str) -> Notice:
    """Say why a request got no revision. It shares its `key` with `describe_needs_human`."""
    opening = f"This pull request was not revised as requested, because {escape_markdown(reason)}."
    advice = (
        "To have the agent try again, write a comment with `/waggle`, followed by what you want "
        "changed."
    )
    text = "\n\n".join(filter(None, (opening, details, advice)))
    return Notice(f"needs-human-{key}", "the agent did not revise it", text)


def describe_unsent_comments(number: int) -> Notice:
    """Say how to make the agent act on comments."""
    return Notice(
        f"unsent-{number}",
        "comments need `/waggle` to start a revision",
        "The agent has not seen the comments on this pull request, because ordinary comments do "
        "not start a revision. To pass them on, write a comment with `/waggle`, followed by what "
        "you want changed. You can also submit a review that requests changes and names them.",
    )


def describe_delay(key: str) -> Notice:
    """Say that a request waits, because the pull request's change is itself being replaced."""
    return Notice(
        f"delayed-{key}",
        "the requested revision has to wait",
        "waggle has noted your request for changes, but the agent cannot start on it yet. This "
        "pull request is out of date, conflicts with other work, or waits for something on its "
        "issue. The agent gets your request once that is resolved, so you do not need to repeat "
        "it. To see the details, run `waggle status` in a clone that runs waggle.",
    )


def describe_revision(head: str, candidate: str, summary: str, paths: Collection[str]) -> Notice:
    """Say what a revision changed. `summary` is already Markdown."""
    files = escape_markdown(format_truncated_list(sorted(paths), 10))
    opening = (
        f"The agent has revised this pull request. The revision is in commit {head[:10]}, and "
        f"changes {files}."
    )
    if not paths:
        opening = (
            f"The agent looked at this pull request again, but its new commit {head[:10]} changes "
            "no file."
        )
    return Notice(f"revised-{candidate}", "it is revised", f"{opening}\n\n{summary}".strip())


def describe_withdrawal(number: int, reason: str) -> Notice:
    """Say why waggle closes a pull request."""
    return Notice(
        f"withdrawn-{number}",
        "waggle is closing it",
        f"waggle is closing this pull request because {escape_markdown(reason)}. This does not "
        "reject the agent's change, and the branch is kept. You do not need to do anything.",
    )


def describe_rejection(number: int, *, is_explained: bool, is_last: bool) -> Notice:
    """Say what follows after a person has closed a pull request."""
    prevention = "To prevent that, close the issue or remove its label."
    if is_last:
        follows = (
            "Several pull requests for this issue have now been closed, so waggle opens no more. "
            "To start again, edit the issue, or write a comment there with `/waggle` and what you "
            "want."
        )
    elif is_explained:
        follows = (
            "The agent gets the comments above for a new attempt, and waggle then opens another "
            f"pull request. {prevention}"
        )
    else:
        follows = (
            "waggle will open another pull request, with the next best candidate or a new "
            f"attempt. {prevention}"
        )
    return Notice(
        f"rejected-{number}",
        "its candidate is rejected",
        "This pull request was closed without merging, so waggle treats its change as rejected. "
        f"{follows}",
    )


def describe_closed_batch(number: int) -> Notice:
    """Say what closing the batch does, and how to reject a part of it."""
    return Notice(
        f"rejected-{number}",
        "closing it rejects no change",
        "Closing this pull request rejects none of the changes in it: they stay in waggle's "
        "merge queue (`waggle/next`). waggle opens a new pull request as soon as the queue has "
        "different changes. To take a change out of the queue, run `waggle reject ID --reason "
        "TEXT` with the id of its candidate.",
    )
