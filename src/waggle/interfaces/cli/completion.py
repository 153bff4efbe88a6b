"""Shell completion through click's protocol, including the ids and spaces of this repository.

The scripts that `waggle completion SHELL` prints run `waggle` with _WAGGLE_COMPLETE set; see
https://click.palletsprojects.com/en/stable/shell-completion/. Ids are read directly from the view
as last updated. Completion never writes, updates the view or blocks, and on any error it offers
nothing.
"""

from __future__ import annotations

import os
import sqlite3
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from functools import partial

import click
from click.shell_completion import CompletionItem, shell_complete

from waggle.base.errors import WaggleError
from waggle.base.git.locate import find_store_repository
from waggle.base.utils.ids import validate_space_name
from waggle.base.utils.sqlite import open_connection
from waggle.core.log.journal.config import load_config
from waggle.core.log.view import accepted_vector
from waggle.core.log.view.files import list_views_by_space
from waggle.core.log.view.view import locate_view
from waggle.core.state import task_lists, tasks
from waggle.core.votes import candidates
from waggle.interfaces.commands.device.completion import PROGRAM, SHELLS
from waggle.interfaces.commands.operation import COMPLETION_VARIABLE
from waggle.interfaces.registry import REGISTRY

ITEMS_MAX = 50
_HELP_CHARS = 60
_TIMEOUT_S = 0.2
"""How long to wait for a view that is being written."""
_ID_KINDS = {"TASK": "TASK", "CANDIDATE": "CANDIDATE", "RESULT": "CANDIDATE", "DEVICE": "DEVICE"}
"""The metavars that stand for ids, and the kind of id that each stands for."""
_PATH_KINDS = {"PATH": "file", "FILE": "file", "QUEUE.md": "file", "DIR": "dir"}
Items = list[CompletionItem[str]]


def handle_completion_request(group: click.Group, environ: Mapping[str, str]) -> int:
    """Answer a shell's completion request and return the exit status. Never print errors."""
    try:
        return shell_complete(group, {}, PROGRAM, COMPLETION_VARIABLE, environ[COMPLETION_VARIABLE])
    except Exception:  # noqa: BLE001 - the user is typing, so fail silently
        return 1


def complete_value(ctx: click.Context, param: click.Parameter, incomplete: str) -> Items:
    """Return the completions for an argument or an option's value."""
    metavar = (param.metavar or "").strip("[].")
    if param.name == "space":
        return _complete_from_store(_complete_spaces, ctx, incomplete)
    if kinds := [_ID_KINDS[name] for name in metavar.split("|") if name in _ID_KINDS]:
        return _complete_from_store(partial(_complete_ids, kinds=kinds), ctx, incomplete)
    if metavar == "SHELL":
        return [CompletionItem(shell) for shell in SHELLS if shell.startswith(incomplete)]
    if metavar in _PATH_KINDS:
        return [CompletionItem(incomplete, type=_PATH_KINDS[metavar])]
    return param.type.shell_complete(ctx, param, incomplete)


def _complete_from_store(
    find: Callable[[str, str, str], Items], ctx: click.Context, incomplete: str
) -> Items:
    """Call `find` on the store. Return nothing if the store is missing or unreadable."""
    space_name = ctx.params.get("space") or os.environ.get("WAGGLE_SPACE") or "main"
    try:
        store_dir = find_store_repository(os.getcwd(), os.environ).store_dir
        return find(store_dir, validate_space_name(space_name), incomplete)
    except WaggleError, OSError, sqlite3.Error:
        return []  # the user can still type the value


def _complete_spaces(store_dir: str, _space: str, incomplete: str) -> Items:
    names = sorted(list_views_by_space(store_dir))
    matches = [name for name in names if name.startswith(incomplete)]
    return [CompletionItem(validate_space_name(name)) for name in matches[:ITEMS_MAX]]


def _complete_ids(store_dir: str, space: str, incomplete: str, kinds: Sequence[str]) -> Items:
    """Return abbreviated ids that start with `incomplete`, with their titles as help text."""
    path = locate_view(store_dir, space, REGISTRY, load_config(store_dir))
    if not os.path.exists(path):
        return []
    prefix = incomplete.lower()
    with closing(open_connection(path, timeout=_TIMEOUT_S, isolation_level=None)) as view:
        view.execute("PRAGMA query_only = ON")
        rows = [row for kind in kinds for row in _ID_FINDERS[kind](view, prefix)]

    length = max(8, len(prefix))
    return [
        CompletionItem(entry[:length], help=_sanitize_title_for_shell(title))
        for entry, title in rows
    ]


def _find_candidates(view: sqlite3.Connection, prefix: str) -> list[tuple[str, str]]:
    """Return the matching candidate ids, each with the title of its task."""
    matches = candidates.list_id_prefix_matches(view, prefix, ITEMS_MAX)
    titles = {
        task_record.id: task_record.body.title
        for task_record in tasks.list_tasks_by_id(view, {task for _, task in matches})
    }
    return [(entry, titles.get(task, "")) for entry, task in matches]


def _find_replicas(view: sqlite3.Connection, prefix: str) -> list[tuple[str, str]]:
    replicas = (replica for replica, *_ in accepted_vector.iter_accepted_heads(view))
    return [(replica, "") for replica in replicas if replica.startswith(prefix)][:ITEMS_MAX]


_ID_FINDERS: Mapping[str, Callable[[sqlite3.Connection, str], list[tuple[str, str]]]] = {
    "TASK": lambda view, prefix: task_lists.list_open_tasks_matching_prefix(
        view, prefix, ITEMS_MAX
    ),
    "CANDIDATE": _find_candidates,
    "DEVICE": _find_replicas,
}
"""For each kind of id, a function that finds ids by prefix (the newest if it is empty)."""


def _sanitize_title_for_shell(title: str) -> str | None:
    """Make `title` safe for a shell: one line, and no commas because fish splits on them."""
    clean = "".join(char if char.isprintable() and char != "," else " " for char in title)
    return " ".join(clean.split())[:_HELP_CHARS] or None
