"""Convert a command or glob that was typed in a subdirectory so that it works from the root.

It refers to the directory where it was typed, unless what it names exists only further up.
"""

from __future__ import annotations

import os
import re
import shlex

from waggle.base.utils.files import iter_parent_dirs
from waggle.testrunner.ecosystems import MARKERS, TOOLS
from waggle.testrunner.ecosystems.readers.shell import (
    SimpleCommand,
    parse_script,
)

PATH_WORD = re.compile(r"[\w.@+/-]+")
TASK_RUNNERS = [
    (re.compile(rf"\b(?:{tool.program})\b"), tool.task_files) for tool in TOOLS if tool.task_files
]


def infer_command_dir(command: str, root: str, directory: str) -> str:
    """Return the directory in which a command typed in `directory` is meant to run.

    Both are relative to `root`. The result is the nearest directory upwards that has the files the
    command names, preferring one that also has the files its programs need, such as a Makefile for
    `make`.
    """
    ancestors = list_ancestors(directory)
    cd_target = parse_leading_cd(command)
    arguments = [cd_target] if cd_target else PATH_WORD.findall(command)
    if any(_contains_any_file(root, ancestor, *MARKERS) for ancestor in ancestors[:-1]):
        # Inside a subproject, `test` is a subcommand of its tools, so a directory of that name
        # further up is irrelevant.
        arguments = [word for word in arguments if cd_target or "/" in word or "." in word]
    existing = [
        word
        for word in arguments
        if any(_contains_any_file(root, ancestor, word) for ancestor in ancestors)
    ]
    matching = [
        ancestor
        for ancestor in ancestors
        if all(_contains_any_file(root, ancestor, word) for word in existing)
    ]
    required_files = [
        files for program, files in TASK_RUNNERS if not cd_target and program.search(command)
    ]
    runnable = (
        ancestor
        for ancestor in matching
        if all(_contains_any_file(root, ancestor, *files) for files in required_files)
    )
    return next(runnable, next(iter(matching), directory))


def list_ancestors(directory: str) -> list[str]:
    """Return `directory` and its ancestors, ending with the root, which is ""."""
    return [directory, *iter_parent_dirs(directory), ""] if directory else [""]


def prepend_cd(directory: str, command: str) -> str:
    """Return a command that runs `command` in `directory` when started from the root."""
    if not directory:
        return command
    # The `cd` would apply only to a command that runs in the background.
    has_background_job = any(step.operator == "&" for step in parse_script(command).commands)
    grouped = f"({command})" if has_background_job else command
    return f"cd {shlex.quote(directory)} && {grouped}"


def parse_leading_cd(command: str) -> str:
    """Return the directory that `command` first changes to, or "" if it does not."""
    match parse_script(command).commands:
        case (SimpleCommand(argv=("cd" | "pushd", *_, target)), *_):
            return os.path.normpath(target)
    return ""


def strip_leading_cd(directory: str, command: str) -> str:
    """Undo `prepend_cd`, for a caller that is already in `directory`."""
    return command.removeprefix(prepend_cd(directory, ""))


def _contains_any_file(root: str, directory: str, *names: str) -> bool:
    """Return whether `directory` contains one of the files in `names`."""
    return any(os.path.exists(os.path.join(root, directory, name)) for name in names)


def rebase_glob_to_root(glob: str, root: str, directory: str) -> str:
    """Return a glob that was typed in `directory`, relative to the root.

    Like a command, it refers to that directory unless its first component exists only in the root.
    """
    first = glob.partition("/")[0]
    if first == "**" or (
        _contains_any_file(root, "", first) and not _contains_any_file(root, directory, first)
    ):
        return glob
    return os.path.normpath(os.path.join(directory, glob)).replace(os.sep, "/")
