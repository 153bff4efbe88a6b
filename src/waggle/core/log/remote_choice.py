"""Where the log may go: only to the remotes that a person has chosen.

Candidates, checkpoints, shared files and the forge's lease go where the log goes. A git remote is
chosen together with its URLs, so a name that later points to another repository is not used.
"""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Protocol

from waggle.base.errors import WaggleError
from waggle.base.git.remote import Remote, find_project_remote, find_remotes, normalize_url
from waggle.base.git.remote_errors import redact_credentials
from waggle.base.git.subprocess_git import RemoteUrls
from waggle.core.log.journal import config
from waggle.core.log.journal.config import Config

if TYPE_CHECKING:
    from waggle.base.git.libgit2 import Objects
    from waggle.base.git.locate import Repository

WHAT_IS_SENT = (
    "Anyone who can read that remote can see your tasks and prompts, the files that you share, and "
    "the agents' finished and unfinished work, including that of earlier races."
)
HOW_TO_STOP = "To keep the log on this device, set `remotes = []` in .git/waggle/config.toml."


class Store(Protocol):
    """The part of a `LocalSpace` that its remotes depend on."""

    repository: Repository
    store_dir: str
    remote_variable: str

    @property
    def objects(self) -> Objects: ...

    def read_sync_settings(self) -> Config: ...


def resolve_remotes(store: Store, requested: Sequence[str], cwd: str) -> list[Remote]:
    """Return the `requested` remotes, else the one in WAGGLE_REMOTE, else those in the settings.

    Raise `invalid` if a requested name is not a git remote, a URL or a path. Without a request,
    raise `environment` if none was chosen, and `not_allowed` if a chosen one now points elsewhere.
    """
    git, settings = store.objects.git, store.read_sync_settings()
    if requested:
        return find_remotes(git, requested, settings.prefix, cwd)
    root = store.repository.work_tree or store.repository.common_dir
    if store.remote_variable:
        return find_remotes(git, [store.remote_variable], settings.prefix, root, must_exist=False)
    configured = git.list_remotes()
    if not settings.remotes:
        raise make_no_remote_error(configured)
    if blocking := list_blocking_remotes(settings, configured):
        raise _make_changed_error(blocking[0], settings, configured)
    if any(name in configured and name not in settings.remote_urls for name in settings.remotes):
        with suppress(WaggleError):  # a name that was written by hand also works on a full disk
            save_remotes(store, settings, settings.remotes)
    return find_remotes(git, settings.remotes, settings.prefix, root, must_exist=False)


def choose_remotes(store: Store, names: Sequence[str], cwd: str) -> tuple[str, ...]:
    """Store a person's choice of the git remotes, URLs or paths `names`; return all chosen ones.

    Earlier choices stay, except for remotes that were removed or now point elsewhere.
    """
    git, settings = store.objects.git, store.read_sync_settings()
    configured = git.list_remotes()
    chosen = [
        remote.name if remote.name in configured else remote.location
        for remote in find_remotes(git, names, settings.prefix, cwd)
        if remote.name in names
    ]
    changed = list_changed_remotes(settings, configured)
    kept = [name for name in settings.remotes if name in chosen or name not in changed]
    remotes = tuple(dict.fromkeys((*kept, *chosen)))
    save_remotes(store, settings, remotes, renewed=chosen)
    return remotes


def save_remotes(
    store: Store, settings: Config, names: Sequence[str], renewed: Sequence[str] = ()
) -> None:
    """Write `names` as the log's remotes, with the present URLs of new and `renewed` ones."""
    configured = store.objects.git.list_remotes()
    urls = {}
    for name in names:
        if name in settings.remote_urls and name not in renewed:
            urls[name] = settings.remote_urls[name]
        elif name in configured:
            urls[name] = list_urls(configured[name])
    config.update_config(store.store_dir, remotes=names, remote_urls=urls)


def list_changed_remotes(settings: Config, configured: Mapping[str, RemoteUrls]) -> list[str]:
    """Return the chosen git remotes that are gone, or have a URL that they were not chosen with."""
    changed = []
    for name in settings.remotes:
        if name not in settings.remote_urls:
            continue
        allowed = set(map(_identify_repository, settings.remote_urls[name]))
        if name not in configured or not allowed.issuperset(
            map(_identify_repository, list_urls(configured[name]))
        ):
            changed.append(name)
    return changed


def list_blocking_remotes(settings: Config, configured: Mapping[str, RemoteUrls]) -> list[str]:
    """Return the chosen remotes that stop all syncing until a person chooses again."""
    changed = list_changed_remotes(settings, configured)
    if repointed := [name for name in changed if name in configured]:
        return repointed
    # A remote that was removed gets nothing, so it need not stop the others.
    return changed if set(changed) == set(settings.remotes) else []


def list_urls(urls: RemoteUrls) -> tuple[str, ...]:
    """Return the URLs that a git remote fetches from and pushes to, without credentials."""
    return tuple(dict.fromkeys(map(redact_credentials, (urls.fetch, *urls.push))))


def _identify_repository(url: str) -> str:
    return normalize_url(url.removeprefix("file://"))


def format_choose_command(name: str) -> str:
    return f"waggle init --remote {shlex.quote(name)}"


def make_no_remote_error(configured: Mapping[str, RemoteUrls]) -> WaggleError:
    """Return the error for a log without a remote, in a clone with these git remotes."""
    if not configured:
        return WaggleError(
            "environment",
            "there is no remote to sync with",
            "To choose one, run `waggle init --remote URL`.",
        )
    name = find_project_remote(configured) or next(iter(configured))
    return WaggleError(
        "environment",
        "nothing was sent, because nobody has chosen a remote for waggle's log on this device",
        f"Only the user may make that choice. To send the log to {name} "
        f"({', '.join(list_urls(configured[name]))}), run `{format_choose_command(name)}`, or "
        f"give another remote or URL in its place. {WHAT_IS_SENT}",
    )


def _make_changed_error(
    name: str, settings: Config, configured: Mapping[str, RemoteUrls]
) -> WaggleError:
    earlier = ", ".join(settings.remote_urls[name])
    if name in configured:
        change = f"now points to {', '.join(list_urls(configured[name]))}"
        command = format_choose_command(name)
    else:
        change = "no longer exists"
        command = format_choose_command(find_project_remote(configured) or "URL")
    return WaggleError(
        "not_allowed",
        f"waggle's log is not synced, because the remote {name} was chosen for it as {earlier}, "
        f"and {change}",
        f"Only the user may choose where the log goes. To choose again, run `{command}`. "
        f"{WHAT_IS_SENT} {HOW_TO_STOP}",
    )
