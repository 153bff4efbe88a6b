"""Locate a space's ledger: at the configured address, on the sync remote, or in this repository."""

from __future__ import annotations

import os
import shlex
from collections.abc import Mapping

from waggle.base.errors import WaggleError
from waggle.base.git.remote import Remote, compute_project_id, get_remote_url, normalize_url
from waggle.base.utils.text import format_count
from waggle.core.ledger import effects
from waggle.core.ledger.base import Ledger
from waggle.core.ledger.git_backend import LOCAL_ADDRESS, GitLedger
from waggle.core.log.format.device_labels import format_device
from waggle.core.log.journal import config
from waggle.core.log.space import LocalSpace
from waggle.core.log.view import trust
from waggle.core.sync.rate_limit import LOCAL_INTERVAL_S, compute_sync_interval_s

ETCD_SCHEMES = ("etcd://", "etcds://")


def open_ledger(space: LocalSpace, address: str = "") -> Ledger:
    """Return the ledger at `address`, or the space's own ledger, without contacting it.

    Naming an `address` accepts the location that it points to now.
    """
    settings = _load_ledger_settings(space)
    requested_address = address or settings.get("at", "")
    if requested_address.startswith(ETCD_SCHEMES):
        from waggle.core.ledger.etcd_backend import EtcdLedger

        return EtcdLedger(_add_project_to_address(space, requested_address), space.name, settings)
    remote = _find_ledger_remote(space, requested_address)
    if remote is None:
        return _open_local_ledger(space)
    url = get_remote_url(space.objects.git, remote)
    repo_root = space.repository.work_tree or space.repository.common_dir
    location = os.path.realpath(os.path.join(repo_root, url.removeprefix("file://")))
    if not os.path.exists(location):
        location = normalize_url(url)
    if not address and "at" in settings and "accepted" not in settings:
        # Versions up to 0.23.2 accepted any location of a saved address. This one is the last.
        settings = {**settings, "accepted": location}
        config.update_config(space.store_dir, ledger=settings)
    accepted_location = location if address else settings.get("accepted", "")
    ledger = GitLedger(
        space,
        remote,
        location,
        accepted_location=accepted_location,
        poll_interval_s=compute_sync_interval_s(url, 1) / 2,
    )
    if (
        not requested_address
        and ledger.get_verified_tip() is None
        and _open_local_ledger(space).exists_locally()
    ):
        raise WaggleError(
            "environment",
            "the ledger, which records locks and the effects that have run, is only in this "
            f"clone, so the other devices that use {remote.name} cannot see it",
            f"Move it with `waggle ledger move {remote.name}`, and then try again. You need to do "
            "that only once.",
        )
    return ledger


def _open_local_ledger(space: LocalSpace) -> GitLedger:
    """Return the ledger in this repository, whether or not it exists yet."""
    directory = space.repository.common_dir
    remote = Remote(
        name=LOCAL_ADDRESS, location=directory, cache_key="here", prefix=space.config.prefix
    )
    # This is the path that a clone would use.
    location = os.path.realpath(directory.removesuffix(f"{os.sep}.git"))
    return GitLedger(
        space, remote, location, accepted_location=location, poll_interval_s=LOCAL_INTERVAL_S / 10
    )


def _add_project_to_address(space: LocalSpace, address: str) -> str:
    """Return an etcd address that includes the project, since projects may share a cluster."""
    if "/" in address.partition("://")[2].rstrip("/"):
        return address
    project = space.config.project or compute_project_id(space.objects.git)
    return f"{address.rstrip('/')}/{project}"


def _find_ledger_remote(space: LocalSpace, requested_address: str) -> Remote | None:
    """Return the remote that hosts the ledger, which is the first one that logs are pushed to."""
    if requested_address == LOCAL_ADDRESS:
        return None
    names = [requested_address] if requested_address else []
    try:
        remotes = space.resolve_remotes(names, os.getcwd())
    except WaggleError as error:
        if error.code == "environment" and not requested_address:
            return None  # there is no remote
        raise
    return next((remote for remote in remotes if remote.can_push), remotes[0])


def init_ledger(space: LocalSpace, address: str = "") -> Ledger:
    """Create the ledger if it does not exist, and save its address if one was given."""
    ledger = open_ledger(space, address)
    try:
        ledger.initialize({})
    except WaggleError as error:
        if error.code != "damaged" or not address:
            raise
        # The next step is `ledger restore`, which acts on the saved address.
        _switch_to_ledger(space, ledger)
        message = f"the ledger's address was saved, but {error.message}"
        raise WaggleError(error.code, message, error.next_step) from error
    if address:
        _switch_to_ledger(space, ledger)
    _warn_of_unfetched_logs(space, ledger)
    return ledger


def _warn_of_unfetched_logs(space: LocalSpace, ledger: Ledger) -> None:
    """Warn if `ledger` starts empty, although a distrusted device may have run effects."""
    distrusted = trust.load_device_decisions(space.refresh_view()).distrusted
    if distrusted and space.on_notice and not _fetch_effects(ledger):
        devices = ", ".join(map(format_device, sorted(distrusted)))
        space.on_notice(
            f"An effect that a distrusted device ({devices}) has already run could run again. "
            "This ledger has no record of any effect, and waggle does not fetch the logs of "
            "distrusted devices. Before you use an old key again, check whether its effect has "
            "happened."
        )


def _switch_to_ledger(space: LocalSpace, ledger: Ledger) -> None:
    """Save the address of `ledger`, and warn of effects that only the previous one has."""
    warning = _describe_effects_left_behind(space, ledger)
    _save_address(space, ledger)
    if warning and space.on_notice:
        space.on_notice(warning)


def _describe_effects_left_behind(space: LocalSpace, new_ledger: Ledger) -> str:
    """Return a warning if `new_ledger` may lack effects of the one in use so far, or ""."""
    try:
        old_ledger = _open_current_ledger(space)
        if old_ledger.address == new_ledger.address:
            return ""
        old_effects = _fetch_effects(old_ledger)
        if not old_effects:
            return ""
        count = len(old_effects.keys() - _fetch_effects(new_ledger).keys())
    except WaggleError as error:
        return (
            "waggle could not check whether the previous ledger has effects that this one lacks, "
            f"and that could therefore run again. The error was: {error.message}"
        )
    if not count:
        return ""
    return (
        f"{format_count(count, 'effect')} can now run again, because this ledger lacks what the "
        f"previous ledger at {old_ledger.address} has recorded. To prevent that, run `waggle "
        f"ledger init {shlex.quote(old_ledger.address)}` and then `waggle ledger move "
        f"{shlex.quote(new_ledger.address)}`."
    )


def _fetch_effects(ledger: Ledger) -> Mapping[str, bytes]:
    """Return the effects in `ledger`, which has none if it does not exist."""
    try:
        return ledger.fetch_values(effects.PREFIX)
    except WaggleError as error:
        if error.code != "not_initialised":
            raise
        return {}


def _open_current_ledger(space: LocalSpace) -> Ledger:
    """Return the space's ledger, even if it is still in this repository despite a remote."""
    local = _open_local_ledger(space)
    if "at" not in _load_ledger_settings(space) and local.exists_locally():
        return local
    return open_ledger(space)


def move_ledger(space: LocalSpace, new_address: str) -> int:
    """Close the ledger, copy it to `new_address`, and return the number of values.

    If the move is interrupted, the old ledger stays closed. Repeating the move completes it, on
    this device or on any other that finds the old ledger closed.
    """
    old_ledger = _open_current_ledger(space)
    new_ledger = open_ledger(space, new_address)
    if old_ledger.address == new_ledger.address:
        raise WaggleError(
            "usage",
            f"nothing was moved, because the ledger is already at {new_address}",
            "Run `waggle effects` to see its contents.",
        )
    new_ledger.check_move_target()
    values = old_ledger.close_and_redirect(new_ledger.address)
    try:
        new_ledger.initialize(values)
    except WaggleError as error:
        if error.code != "damaged":
            raise
        # `ledger restore` cannot help, because it acts on the closed ledger until the move ends.
        new_ledger.restore(_merge_diverged_values)
        new_ledger.initialize(values)
        if space.on_notice:
            space.on_notice(
                f"The ledger at {new_ledger.address} failed verification, so waggle restored it "
                "during the move. To see whether an effect is now in doubt, run `waggle effects`."
            )
    _save_address(space, new_ledger)
    return len(values)


def restore_ledger(space: LocalSpace) -> int:
    """Merge this device's copy into the ledger and return how many values differed.

    An effect that is done in either copy is done. Any other effect that differs is in doubt.
    """
    return open_ledger(space).restore(_merge_diverged_values)


def _merge_diverged_values(key: str, first: bytes, second: bytes) -> bytes:
    if key.startswith(effects.PREFIX):
        merged = effects.merge_effects(effects.decode_effect(first), effects.decode_effect(second))
        return effects.encode_effect(merged)
    # For locks and decisions either value will do, if all devices pick the same.
    return max(first, second)


def _save_address(space: LocalSpace, ledger: Ledger) -> None:
    settings = {**_load_ledger_settings(space), "at": ledger.address}
    settings.pop("accepted", None)
    if isinstance(ledger, GitLedger):  # a remote's name can later point to another repository
        settings["accepted"] = ledger.location
    config.update_config(space.store_dir, ledger=settings)


def _load_ledger_settings(space: LocalSpace) -> Mapping[str, str]:
    """Read the ledger settings from disk, because another process may have moved the ledger."""
    return config.load_config(space.store_dir).ledger
