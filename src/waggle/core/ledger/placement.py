"""Find the place of a git ledger whose address this device has not stored.

Two clones that keep their ledgers in different places both run every effect. A place is therefore
never inferred from what a clone lacks. Only a repository without any remote keeps its own ledger
unasked. Any other clone uses a ledger that exists, or waits until a person has named a place.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence

from waggle.base import errors
from waggle.base.errors import WaggleError
from waggle.base.git.remote import (
    Remote,
    find_remotes,
    get_remote_url,
    list_project_remotes,
    normalize_url,
)
from waggle.base.git.subprocess_git import MissingObjectError
from waggle.core.ledger.base import (
    LOCAL_ADDRESS,
    PURPOSE,
    WHAT_IS_STORED,
    describe_lone_ledger,
    format_ledger_command,
    make_refusal,
)
from waggle.core.ledger.git_backend import GitLedger
from waggle.core.ledger.git_layout import LOCAL_CACHE_KEY, list_used_ledgers, read_metadata
from waggle.core.log.space import LocalSpace
from waggle.core.sync.rate_limit import LOCAL_INTERVAL_S, compute_sync_interval_s


def open_local_ledger(space: LocalSpace) -> GitLedger:
    """Return the ledger in this repository, whether or not it exists yet."""
    directory = space.repository.common_dir
    remote = Remote(
        name=LOCAL_ADDRESS,
        location=directory,
        cache_key=LOCAL_CACHE_KEY,
        prefix=space.config.prefix,
    )
    # This is the path that a clone would use.
    location = os.path.realpath(directory.removesuffix(f"{os.sep}.git"))
    return GitLedger(
        space, remote, location, accepted_location=location, poll_interval_s=LOCAL_INTERVAL_S / 10
    )


def open_remote_ledger(
    space: LocalSpace,
    remote: Remote,
    accepted_location: str | None,
    on_found: Callable[[GitLedger], None] | None = None,
) -> GitLedger:
    """Return the ledger on `remote`. With None, accept the location that it points to now."""
    url = get_remote_url(space.objects.git, remote)
    repo_root = space.repository.work_tree or space.repository.common_dir
    location = os.path.realpath(os.path.join(repo_root, url.removeprefix("file://")))
    if not os.path.exists(location):
        location = normalize_url(url)
    return GitLedger(
        space,
        remote,
        location,
        accepted_location=location if accepted_location is None else accepted_location,
        poll_interval_s=compute_sync_interval_s(url, 1) / 2,
        on_found=on_found,
    )


def resolve_address(space: LocalSpace, address: str) -> Remote:
    """Return the remote to which git pushes for `address`, which is a name, a URL or a path."""
    remotes = find_remotes(space.objects.git, [address], space.config.prefix, os.getcwd())
    return next(remote for remote in remotes if remote.can_push)


def open_former_place(space: LocalSpace, location: str, url: str) -> GitLedger:
    """Return the ledger at `location`, to which its remote pointed with `url`, if that is known."""
    if os.path.isabs(location):
        url = location
    if not url:
        raise WaggleError(
            "environment",
            f"waggle has no URL for {location}, where the ledger was",
            "Point the remote there again, and give the new URL to `waggle ledger move`.",
        )
    root = space.repository.work_tree or space.repository.common_dir
    (remote,) = find_remotes(space.objects.git, [url], space.config.prefix, root, must_exist=False)
    return open_remote_ledger(space, remote, None)


def find_ledger(
    space: LocalSpace, on_found: Callable[[GitLedger], None], *, may_search: bool
) -> GitLedger:
    """Return the ledger that exists, or else the place where a plain `ledger init` creates one.

    It can be on the log's remotes, on `origin` or the only remote, or wherever this clone has used
    it before. With `may_search`, contact these places if there are several. `on_found` is called
    when a ledger on a remote has first passed verification.
    """
    local = open_local_ledger(space)
    names = list(space.objects.git.list_remotes())
    usual = _open_each(space, _list_usual_remotes(space), on_found)
    is_alone = not (names or usual)
    if is_alone and local.exists_locally():
        return local
    others = _open_each(space, [resolve_address(space, name) for name in names], on_found)
    used = _select_used(space, [*usual, *others])
    if is_alone:
        return local
    # One repository can have several names. The one that was used has this device's copy.
    by_location: dict[str, GitLedger] = {}
    for ledger in (*usual, *used):
        if ledger.location not in by_location or ledger.has_local_copy():
            by_location[ledger.location] = ledger
    places = list(by_location.values())
    if not places:
        raise _make_no_place_error(space, names, has_local_ledger=local.exists_locally())
    if len(places) == 1 or places[0] in used:
        return places[0]
    if not may_search:
        return next(iter(used), places[0])
    return _search(space, places, used)


def _list_usual_remotes(space: LocalSpace) -> list[Remote]:
    """Return the log's remotes and the project's. Any other remote may belong to a stranger."""
    try:
        log_remotes = space.resolve_remotes((), space.repository.work_tree or os.curdir)
    except errors.EnvironmentError:  # nobody has chosen one
        log_remotes = []
    return [*log_remotes, *list_project_remotes(space.objects.git, space.config.prefix)]


def is_usual_place(space: LocalSpace, ledger: GitLedger) -> bool:
    """Return whether this clone would look for a ledger at the location of `ledger` by itself."""
    return any(
        open_remote_ledger(space, remote, None).location == ledger.location
        for remote in _list_usual_remotes(space)
    )


def _open_each(
    space: LocalSpace, remotes: Sequence[Remote], on_found: Callable[[GitLedger], None]
) -> list[GitLedger]:
    return [open_remote_ledger(space, item, "", on_found) for item in remotes if item.can_push]


def _select_used(space: LocalSpace, ledgers: Sequence[GitLedger]) -> list[GitLedger]:
    """Return the `ledgers` that this clone has used. Raise if it has used only others."""
    locations = list_used_ledgers(space)
    used = [item for item in ledgers if item.has_local_copy() or item.location in locations]
    if locations and not used:
        raise make_lost_remote_error(space, locations[0])
    return used


def _search(space: LocalSpace, places: Sequence[GitLedger], used: Sequence[GitLedger]) -> GitLedger:
    """Return the one of `places` that has a ledger, or the first if none has."""
    found: list[GitLedger] = []
    closed: list[GitLedger] = []
    for place in places:
        try:
            tip = place.fetch_unverified_tip()
        except errors.UnreachableError as error:
            if found:
                continue  # an earlier place is the more likely one, and has a ledger
            command = format_ledger_command(space.name, "init", "WHERE")
            next_step = f"{error.next_step} If you know where the ledger is, run `{command}`."
            raise WaggleError(error.code, error.message, next_step) from error
        if tip is not None and is_closed(space, tip):
            closed.append(place)  # it names its successor
        elif tip is not None or place in used:  # it may have been deleted
            found.append(place)
    if len(found) > 1:
        commands = (format_ledger_command(space.name, "init", item.address) for item in found)
        raise make_refusal(
            "environment",
            f"there are separate ledgers at {' and at '.join(item.address for item in found)}, "
            "and waggle does not know which one your other devices use",
            "nothing was done",
            f"{PURPOSE} Name the one that all devices use, with "
            f"{' or '.join(f'`{command}`' for command in commands)}.",
        )
    return [*found, *closed, *places][0]


def is_closed(space: LocalSpace, tip: str) -> bool:
    """Return whether the unverified commit `tip` closes its ledger."""
    try:
        return bool(read_metadata(space, tip).closed)
    except ValueError, MissingObjectError:  # its first use reports the damage
        return False


def _make_no_place_error(
    space: LocalSpace, names: Sequence[str], *, has_local_ledger: bool
) -> WaggleError:
    example = next(iter(names), "URL")
    if has_local_ledger:
        return make_left_behind_error(space, example)
    return make_refusal(
        "not_initialised",
        "nobody has named a place for the ledger, and this clone has no remote named origin on "
        "which to look for one",
        "nothing was done",
        f"{PURPOSE} {describe_lone_ledger(space.name)} Otherwise name the same repository on every "
        f"device, for example with `{format_ledger_command(space.name, 'init', example)}`. "
        f"{WHAT_IS_STORED}",
    )


def make_lost_remote_error(space: LocalSpace, location: str) -> WaggleError:
    """Return the error for a ledger at `location`, whose remote was removed or renamed."""
    next_step = (
        "Add that remote again, or give the ledger's URL with "
        f"`{format_ledger_command(space.name, 'init', 'URL')}`."
    )
    for name in space.objects.git.list_remotes():
        if open_remote_ledger(space, resolve_address(space, name), None).location == location:
            command = format_ledger_command(space.name, "init", name)
            next_step = f"The remote {name} points there, so run `{command}`."
    return make_refusal(
        "environment",
        f"this clone's ledger is at {location}, but the remote through which waggle reached it "
        "no longer exists",
        "nothing was done",
        f"{PURPOSE} {next_step}",
    )


def make_left_behind_error(space: LocalSpace, address: str) -> WaggleError:
    """Return the error for a ledger in this repository, which other clones of `address` lack."""
    return make_refusal(
        "environment",
        "the ledger, which records locks and the effects that have run, is only in this clone, so "
        f"the other devices that use {address} cannot see it",
        "nothing was done",
        f"{describe_lone_ledger(space.name)} Otherwise move it with "
        f"`{format_ledger_command(space.name, 'move', address)}`. {WHAT_IS_STORED}",
    )
