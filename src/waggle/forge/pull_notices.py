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
        f"candidate {name} changes CI files, so it is not pushed until it is approved",
        f"Candidate {name} changes CI files ({files}). A pushed branch would run them in your CI, "
        f"so waggle has not pushed it.\n\nRead it with `waggle diff {name}` in a clone that runs "
        f"waggle. Then run `waggle approve {name}`, or `waggle reject {name} --reason TEXT`.",
        remedies=(
            build_approve_action(candidate),
            build_reject_action(candidate),
            build_show_action(candidate, "See the change"),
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
        f"The task is finished, but candidate {name} changes nothing in {escape_markdown(target)}, "
        f"so there is no pull request. `waggle show {name}` has the details. If something is "
        f"missing, run `waggle reject {name} --reason TEXT`.",
        remedies=(UserAction(label="Close the issue"), build_reject_action(candidate)),
        candidate=candidate,
    )


def describe_foreign_branch(branch: str, commit: str) -> Notice:
    """Explain that someone else's commits are in the way of a pull request."""
    return Notice(
        f"foreign-branch-{commit}",
        f"{branch} has someone else's commits",
        f"A candidate is ready, but the branch `{branch}` has commits that waggle did not make. "
        "waggle has not touched it, and opens the pull request once that branch is renamed or "
        "deleted.",
    )


def describe_refused_commit(candidate: str, hook_quote: str) -> Notice:
    """Say that a commit hook refused a candidate. `hook_quote` is already Markdown."""
    name = shorten_id(candidate)
    return Notice(
        f"refused-commit-{candidate}",
        f"a hook refused candidate {name}",
        f"A commit hook refused candidate {name}, so waggle has not pushed it:\n\n"
        f"{hook_quote}\n\n`waggle diff {name}` shows the change.",
    )


def describe_refused_push(branch: str, candidate: str, hook_quote: str) -> Notice:
    """Say that the remote refused a push. `hook_quote` is already Markdown."""
    name = shorten_id(candidate)
    return Notice(
        f"refused-push-{candidate}",
        f"the remote refused candidate {name}",
        f"The remote refused the push of candidate {name} to `{branch}`:\n\n"
        f"{hook_quote}\n\nwaggle keeps trying. If the change is at fault, run "
        f"`waggle reject {name} --reason TEXT`, and an agent makes another.",
    )


def describe_takeover(number: int, cause: str) -> Notice:
    """Say that waggle no longer changes a pull request, because of `cause`."""
    return Notice(
        f"taken-over-{number}-{cause}",
        "a person has taken it over",
        f"waggle leaves this pull request to you, because {escape_markdown(cause)}. It pushes "
        "nothing and passes no comments to the agent until that is undone.",
    )


def describe_needs_human(key: str, head: str, reason: str, details: str = "") -> Notice:
    """Say what waggle leaves to a person at commit `head`. `details` is already Markdown."""
    advice = (
        "You can push a fix, run a flaky check again, merge it as it is, or close it. To have the "
        f"agent try again, remove the label `{NEEDS_HUMAN_LABEL}`. If the limit is 0 revisions, "
        "first raise `ci_rounds` or `review_rounds` in `.waggle.toml`."
    )
    opening = f"This pull request needs a person at {head[:10]}: {escape_markdown(reason)}."
    text = "\n\n".join(filter(None, (opening, details, advice)))
    return Notice(f"needs-human-{key}", "it needs a person", text)


def describe_failed_revision(key: str, reason: str, details: str) -> Notice:
    """Say why a request got no revision. It shares its `key` with `describe_needs_human`."""
    opening = f"There is no new revision, because {escape_markdown(reason)}."
    advice = "To have the agent try again, write `/waggle` followed by what you want changed."
    text = "\n\n".join(filter(None, (opening, details, advice)))
    return Notice(f"needs-human-{key}", "there is no revision", text)


def describe_unsent_comments(number: int) -> Notice:
    """Say how to make the agent act on comments."""
    return Notice(
        f"unsent-{number}",
        "`/waggle` starts a revision",
        "Comments alone start no revision. To pass them to the agent, write `/waggle` followed by "
        "what you want changed, or submit a review that requests changes and names them.",
    )


def describe_delay(key: str) -> Notice:
    """Say that a request waits, because the pull request's change is itself being replaced."""
    return Notice(
        f"delayed-{key}",
        "the request has to wait",
        "waggle has noted this request, but the change is not ready to be revised: it is out of "
        "date, conflicts with other work, or waits for something on the issue. The agent gets the "
        "request once that is resolved. `waggle status` has the details.",
    )


def describe_revision(head: str, candidate: str, summary: str, paths: Collection[str]) -> Notice:
    """Say what a revision changed. `summary` is already Markdown."""
    files = escape_markdown(format_truncated_list(sorted(paths), 10))
    opening = f"Revised in {head[:10]}, which changes {files}."
    if not paths:
        opening = f"The agent looked at this again, and {head[:10]} changes no file."
    return Notice(f"revised-{candidate}", "it is revised", f"{opening}\n\n{summary}".strip())


def describe_withdrawal(number: int, reason: str) -> Notice:
    """Say why waggle closes a pull request."""
    return Notice(
        f"withdrawn-{number}",
        "it is withdrawn",
        f"waggle is closing this pull request because {escape_markdown(reason)}. Nothing was "
        "rejected, and the branch is kept.",
    )


def describe_rejection(number: int, *, is_explained: bool, is_last: bool) -> Notice:
    """Say what follows after a person has closed a pull request."""
    successor = (
        "The agent gets the comments above for a new attempt, which follows"
        if is_explained
        else "The runner-up or a new attempt follows"
    )
    follows = (
        "That was the last offer for this issue. To start again, edit the issue, or write "
        "`/waggle` there with what you want."
        if is_last
        else f"{successor} in another pull request. To prevent that, close the issue or remove its "
        "label."
    )
    return Notice(
        f"rejected-{number}",
        "its candidate is rejected",
        f"This pull request was closed without merging, so its change is rejected. {follows}",
    )


def describe_closed_batch(number: int) -> Notice:
    """Say what closing the batch does, and how to reject a part of it."""
    return Notice(
        f"rejected-{number}",
        "no candidate is rejected",
        "Closing the batch rejects none of its candidates. waggle opens a new pull request when "
        "`waggle/next` changes. To remove a candidate, run `waggle reject ID --reason TEXT`.",
    )
