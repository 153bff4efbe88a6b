"""Turns the check and the schema on a line of a task list into what a task stores."""

from __future__ import annotations

import os

from waggle.base.errors import WaggleError
from waggle.base.git.subprocess_git import Git
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.tasks.terms import is_inline_schema, read_schema
from waggle.workqueue.taskfile.term_tags import HIDDEN_CHECK


def resolve_list_terms(context: Context, check: str, schema: str) -> tuple[str, str]:
    """Return `check` as a portable command, and the JSON that `schema` holds or names."""
    if check and check != HIDDEN_CHECK:
        check = context.make_cwd_command_portable(check)
    if schema and not is_inline_schema(schema):
        schema = _find_project_file(context, schema)
    return check, read_schema(context, schema or None)


def _find_project_file(context: Context, name: str) -> str:
    """Return the real path of `name`. Raise `not_allowed` unless it is one of the project's files.

    Someone else may have written the list, and any JSON object is a schema. It goes into the log
    and into prompts, so it must not be a file of credentials that happens to be on this device.
    """
    work_tree = context.cwd_repository.work_tree
    if work_tree and "\0" not in name:
        root = os.path.realpath(work_tree)
        path = os.path.realpath(os.path.join(context.cwd, name))
        is_inside = os.path.commonpath([root, path]) == root
        if is_inside and os.path.isfile(path) and _is_listed_by_git(context, root, path):
            return path
    raise WaggleError(
        "not_allowed",
        f"[schema:{name}] must be a JSON object, or a file in this working tree that git does not "
        "ignore",
        "Give its path from the current directory.",
    )


def _is_listed_by_git(context: Context, root: str, path: str) -> bool:
    pathspec = f":(top,literal){os.path.relpath(path, root)}"
    arguments = ("ls-files", "--cached", "--others", "--exclude-standard", "--", pathspec)
    return bool(Git(context.cwd_repository.git_dir, root).run_text(*arguments))
