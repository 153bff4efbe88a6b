"""The rule that no worker runs, and nothing lands, while the target lacks an edit to the settings.

The settings are read from the target. A guard that exists only in the user's clone would hold
nothing, although the user believes that it does.
"""

from __future__ import annotations

import os
import shlex
from collections.abc import Sequence
from contextlib import suppress

from waggle.base.errors import InvalidError, WaggleError
from waggle.base.git import lookups
from waggle.base.git.commit_objects import NEUTRAL_AUTHOR
from waggle.base.git.locate import Repository
from waggle.base.git.subprocess_git import Git, GitFailedError
from waggle.base.utils.text import format_truncated_list, join_sentences, sanitize_line
from waggle.isolation.worktree.commits import write_modified_tree
from waggle.workqueue.integration.target import (
    Target,
    choose_remote,
    find_checkout_dir,
    find_default_branch,
    read_fetched_target,
)
from waggle.workqueue.integration.work_settings import load_settings
from waggle.workqueue.settings.local_edits import (
    WHOLE_FILE,
    Edits,
    LocalCopy,
    filter_lacking,
    flatten_settings,
    list_edited_copies,
    read_commit_copy,
)
from waggle.workqueue.settings.policy import POLICY_FILE, parse_policy
from waggle.workqueue.settings.settings_file import SettingsTable, edit_settings

_SUBJECT = "Update the settings of waggle"
_PATHSPEC = f":/{POLICY_FILE}"
"""Names the file from any directory of the checkout."""


def require_published_settings(repository: Repository, target: Target, consequence: str) -> None:
    """Raise `invalid` if this clone has edits to the settings that `target` lacks.

    The error starts with the clause `consequence`, and names the command that publishes them.
    """
    copies = _list_unpublished_copies(repository, target)
    if not copies:
        return
    edits = {key: value for copy in copies for key, value in copy.edits.items()}
    label = "/".join(filter(None, (target.remote, target.name)))
    names = list(
        dict.fromkeys(f"`{sanitize_line(key[0], 80)}`" for key in edits if key != WHOLE_FILE)
    )
    keys = f" ({format_truncated_list(names, 5)})" if names else ""
    raise WaggleError(
        "invalid",
        f"{consequence}, because {POLICY_FILE} {copies[-1].where} has edits that {label} "
        f"lacks{keys}. waggle reads its settings from {label}, so those edits would not apply",
        _advise_on_publishing(repository, target, copies, edits),
    )


def has_unpublished_edits(repository: Repository, onto: str) -> bool:
    """Return whether that rule refuses the branch `onto`, as it was last fetched."""
    target = read_fetched_target(repository, onto)
    return bool(target and _list_unpublished_copies(repository, target))


def _list_unpublished_copies(repository: Repository, target: Target) -> list[LocalCopy]:
    git = Git(repository.git_dir)
    branch = git.read_symbolic_ref("HEAD").removeprefix("refs/heads/")
    copies = list_edited_copies(repository, target.commit)
    if branch == target.name:
        return copies
    if any(copy.commit for copy in copies):
        others = _list_other_queue_tips(repository, branch)
        for other in others - {target.commit}:
            copies = [_drop_edits_of(git, copy, other) for copy in copies]
    # The user may have committed to the target's local branch, and then switched to another.
    if tip := git.find_commit(f"refs/heads/{target.name}"):
        copies.insert(0, read_commit_copy(git, tip, target.commit, f"on your branch {target.name}"))
    return [copy for copy in copies if copy.edits]


def _list_other_queue_tips(repository: Repository, branch: str) -> set[str]:
    """Return the commits whose settings are not the user's edits, although the target lacks them.

    What main has committed is meant for main, and must not stop a queue for a release branch.
    """
    git = Git(repository.git_dir)
    if branch.startswith("waggle/"):  # the edits are those of a change that waits to land
        return {git.find_commit("HEAD")}
    remote = choose_remote(git)
    names = {"main", "master"}
    # Where git has recorded no default branch, that function answers with the current one.
    if remote and git.read_symbolic_ref(f"refs/remotes/{remote}/HEAD"):
        names = {find_default_branch(repository, remote)}
    if branch and load_settings(repository.store_dir, branch):
        names.add(branch)
    targets = (read_fetched_target(repository, name) for name in names)
    return {other.commit for other in targets if other}


def _drop_edits_of(git: Git, copy: LocalCopy, commit: str) -> LocalCopy:
    if not copy.commit:
        return copy
    lacking = read_commit_copy(git, copy.commit, commit, copy.where).edits
    return copy._replace(edits={key: copy.edits[key] for key in copy.edits if key in lacking})


# --- the command that publishes the edits --------------------------------------------------------


def _advise_on_publishing(
    repository: Repository, target: Target, copies: Sequence[LocalCopy], edits: Edits
) -> str:
    git = Git(repository.git_dir, repository.work_tree)
    steps, remark = _plan_ordinary_steps(git, target, copies[-1]), ""
    content = copies[-1].data
    if not steps:
        content = _apply_edits(git, target, edits, content)
    try:
        parse_policy(content)
    except InvalidError as error:  # publishing it would stop every device
        mistake = f"First correct this mistake, or undo the edits: {error.message}"
        return join_sentences(mistake, "waggle then names the command that publishes them.")
    if not steps:
        commit = _prepare_commit(repository, target, content)
        steps = [_build_update_step(repository, target, commit)]
        remark = (
            f"That adds one commit, which waggle has prepared. It gives only those settings your "
            f"values, and leaves your checkout as it is (see git show {commit[:12]})."
        )
    elif target.remote and _has_other_commits(git, target):
        remark = f"That also pushes your other commits on {target.name}."
    command = " && ".join(map(shlex.join, steps))
    return join_sentences(
        f"To publish the edits, run `{command}`.",
        remark,
        f"If {target.name} is protected, merge them through a pull request."
        if target.remote
        else "",
        "If you do not want the edits, undo them.",
    )


def _plan_ordinary_steps(git: Git, target: Target, latest: LocalCopy) -> list[list[str]]:
    """Return the usual commit, pull and push, or nothing if they might not publish the edits."""
    head = git.find_commit("HEAD")
    if not git.work_tree or git.read_symbolic_ref("HEAD") != f"refs/heads/{target.name}":
        return []
    base = head and lookups.find_merge_base(git, head, target.commit)
    is_behind = base != target.commit
    if not base or (is_behind and not _can_rebase_cleanly(git, target, base)):
        return []
    steps = []
    if latest.is_only_staged:
        steps.append(["git", "restore", _PATHSPEC])
    if not latest.commit:
        if latest.data:  # the file may be untracked, or even ignored
            steps.append(["git", "add", "-f", _PATHSPEC])
        steps.append(["git", "commit", "-m", _SUBJECT, _PATHSPEC])
    if target.remote and is_behind:
        steps.append(["git", "pull", "--rebase", "--autostash", target.remote, target.name])
    if target.remote:
        steps.append(["git", "push", target.remote, target.name])
    return steps


def _can_rebase_cleanly(git: Git, target: Target, base: str) -> bool:
    """Return whether only the user has changed the settings since `base`, and nothing else."""
    theirs = _list_changed_paths(git, base, target.commit)
    uncommitted = git.run("ls-files", "-z", "--modified", "--others", "--exclude-standard", ":/")
    is_dirty = bool(theirs.intersection(uncommitted.split(b"\0")))
    return not (is_dirty or POLICY_FILE.encode() in theirs or _has_other_commits(git, target))


def _has_other_commits(git: Git, target: Target) -> bool:
    revisions = (f"{target.commit}..HEAD", "--", ":/", f":(top,exclude){POLICY_FILE}")
    return bool(git.run_text("rev-list", "--max-count=1", "--full-history", *revisions))


def _list_changed_paths(git: Git, before: str, after: str) -> set[bytes]:
    return set(git.run("diff-tree", "-r", "-z", "--name-only", before, after).split(b"\0")) - {b""}


def _apply_edits(git: Git, target: Target, edits: Edits, local: bytes) -> bytes:
    """Return the target's file with `edits`, or the `local` file where that says the same."""
    current = lookups.read_committed_file(git, target.commit, POLICY_FILE)
    settings, local_settings = flatten_settings(current), flatten_settings(local)
    if WHOLE_FILE in settings or WHOLE_FILE in local_settings:
        return local

    def edit(document: SettingsTable) -> None:
        for key, value in filter_lacking(edits, [settings]).items():
            if key != WHOLE_FILE:
                _set_value(document, key, value)

    with suppress(InvalidError):  # the layout of the target's file defeats the editor
        edited = edit_settings(current, edit)
        if flatten_settings(edited) != local_settings:  # otherwise keep the user's comments
            return edited
    return local


def _set_value(table: SettingsTable, key: Sequence[str], value: object) -> None:
    """Set or, if `value` is None, remove `key`, together with the tables that become empty."""
    name, *rest = key
    if rest:
        if not isinstance(table.get(name), dict):
            table[name] = {}
        _set_value(table[name], rest, value)
        if not table[name]:
            del table[name]
    elif value is None:
        table.pop(name, None)
    else:
        table[name] = value


def _prepare_commit(repository: Repository, target: Target, content: bytes) -> str:
    """Return a commit on no branch that gives `target` the settings in `content`."""
    git = Git(repository.git_dir)
    blob = git.run("hash-object", "-w", "--stdin", data=content).strip()
    entry = b"100644 blob %s\t%s\0" % (blob, os.fsencode(POLICY_FILE))
    tree = write_modified_tree(repository, target.commit, entry)
    # With a fixed date, each repetition of the refusal names the same commit.
    date = git.run_text("rev-list", "-1", "--no-commit-header", "--format=%cI", target.commit)
    dates = {"GIT_AUTHOR_DATE": date, "GIT_COMMITTER_DATE": date}
    arguments = ("commit-tree", tree, "-p", target.commit, "-m", _SUBJECT)
    try:
        return git.run_text(*arguments, env=dates)
    except GitFailedError:  # git does not know the user's name
        return git.run_text(*arguments, env={**NEUTRAL_AUTHOR, **dates})


def _build_update_step(repository: Repository, target: Target, commit: str) -> list[str]:
    directory = None if target.remote else find_checkout_dir(repository, target.ref)
    if directory:
        return ["git", "-C", directory, "merge", "--ff-only", commit[:12]]
    return ["git", "push", target.remote or ".", f"{commit[:12]}:refs/heads/{target.name}"]
