"""Finds the files that a task or a manifest names, that the user has and a sandbox lacks.

They are only reported. Anyone may have written the text, so it never decides what is mounted.
"""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Iterator
from itertools import islice

from waggle.base.utils.text import sanitize_line, shorten_id
from waggle.core.state.tasks import Task
from waggle.isolation.sandbox import mounts
from waggle.isolation.sandbox.access_advice import Grant, advise_access
from waggle.isolation.sandbox.base import Sandbox
from waggle.isolation.sandbox.host_tools import is_too_broad_to_expose, is_within
from waggle.isolation.sandbox.withheld import describe_path, format_withheld
from waggle.isolation.worktree.run_dirs import Worktree
from waggle.testrunner.changes.commit_files import CommitFiles, read_blobs
from waggle.testrunner.ecosystems.packages.formats import is_manifest

WORDS_MAX = 5000
"""How many words of each form are looked up for one text."""
_PATH_FORMS = (
    re.compile(r"([\w~./][\w~./@+-]*)"),
    # A path with spaces is in quotes, or runs from the root or the home directory to a suffix.
    re.compile(r"""["'`(<](?:\w+:)?([^"'`()<>\n]{1,300})"""),
    re.compile(r"(?<!\S)(~?/[^\n]{1,300}?\.[A-Za-z]\w{1,4})(?![\w/])"),
)


def describe_missing_files(sandbox: Sandbox, tree: Worktree, task: Task, prompt: str) -> list[str]:
    """Return a warning for each file that `tree` lacks and a manifest or `prompt` names."""
    if sandbox.repository.work_tree is None:
        return []
    files = CommitFiles(sandbox.repository, tree.base)
    folders = dict.fromkeys(("", task.body.folder or ""))
    texts = [(f"task {shorten_id(task.id)}", folder, prompt) for folder in folders]
    texts += _read_manifests(sandbox, files)
    warnings = {}
    for source, directory, text in texts:
        for word, path in _find_user_paths(sandbox, directory, text):
            if remedy := _suggest_remedy(sandbox, tree, files, word, path):
                message = (
                    f"Agents and tests will not find {word} in their sandbox, although {source} "
                    f"refers to it. {remedy}"
                )
                warnings[path] = sanitize_line(message, 1000)
    return list(warnings.values())


def describe_hidden_dependencies(sandbox: Sandbox, commit: str) -> str:
    """Return advice about the paths that a manifest names and the sandbox hides, or ""."""
    paths = {
        path
        for _, directory, text in _read_manifests(sandbox, CommitFiles(sandbox.repository, commit))
        for _, path in _find_user_paths(sandbox, directory, text)
    }
    hidden = [describe_path(sandbox, path) for path in sorted(paths) if sandbox.hides_path(path)]
    if not hidden:
        return ""
    cause, next_step = format_withheld(sandbox, hidden)
    return (
        f"The tests may fail because {cause}, which the project's dependency or build files refer "
        f"to. {next_step}"
    )


def _read_manifests(sandbox: Sandbox, files: CommitFiles) -> Iterator[tuple[str, str, str]]:
    """Yield the path, directory and text of each manifest."""
    blobs = {path: entry.blob for path, entry in files.entries.items() if is_manifest(path)}
    contents = read_blobs(sandbox.repository, list(blobs.values()))
    for path, blob in blobs.items():
        yield path, os.path.dirname(path), contents.get(blob, b"").decode(errors="replace")


def _find_user_paths(sandbox: Sandbox, directory: str, text: str) -> Iterator[tuple[str, str]]:
    """Yield each word of `text` that names one of the user's files, with that file's path."""
    root = os.path.realpath(sandbox.repository.work_tree or os.devnull)
    home = sandbox.settings.home
    text = text.replace("file://", " ").replace("\\ ", " ").replace("$HOME/", "~/")
    for form in _PATH_FORMS:
        words = dict.fromkeys(word.rstrip(".") for word in form.findall(text))
        for word in islice((word for word in words if "/" in word or "." in word), WORDS_MAX):
            expanded = home + word[1:] if word.startswith("~/") else word
            path = os.path.normpath(os.path.join(root, directory, expanded))
            if not os.path.exists(path) or is_within(root, [path]):
                continue
            if not (is_within(path, sandbox.private_paths) or is_too_broad_to_expose(path, home)):
                yield word, path


def _suggest_remedy(
    sandbox: Sandbox, tree: Worktree, files: CommitFiles, word: str, path: str
) -> str:
    """Return how to give `tree` the user's `path`, written as `word`, or "" if it has it."""
    root = os.path.realpath(sandbox.repository.work_tree or os.devnull)
    is_in_place = sandbox.capabilities.keeps_repository_path
    need = Grant("read", path)
    if not is_within(path, [root]):
        if not is_in_place and not word.startswith(("/", "~")):
            return (
                "They work in a copy of the project, where a relative path leads elsewhere. If "
                f"they need it, write the path as {shlex.quote(path)}"
            )
        if not sandbox.hides_path(path):
            return ""
        return advise_access(
            "If they need it, run the command again with", need, environ=sandbox.environ
        )
    name = os.path.relpath(path, root)
    granted = map(os.path.realpath, (*sandbox.policy.readable, *sandbox.policy.writable))
    if name in files.entries or _has_path(tree, name) or (is_in_place and is_within(path, granted)):
        return ""
    commit = "If they need it, commit it to the branch that agents start from"
    if is_in_place or os.path.isfile(path):
        return advise_access(f"{commit}, or add", need, environ=sandbox.environ)
    return commit


def _has_path(tree: Worktree, name: str) -> bool:
    provisions = mounts.read_provisions(tree) or mounts.Provisions()
    return is_within(name, (*provisions.mounts, *provisions.links)) or any(
        os.path.lexists(os.path.join(layer, name)) for layer in mounts.list_tree_layers(tree)
    )
