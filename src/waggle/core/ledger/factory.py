"""Open, create, move and restore a space's ledger, and store its address."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial

from waggle.base import errors
from waggle.base.errors import WaggleError
from waggle.base.git.remote import Remote, compute_project_id
from waggle.base.utils.text import shorten_id
from waggle.core.ledger import effects, placement
from waggle.core.ledger.base import (
    DEVICE_ADDRESS_PREFIX,
    LOCAL_ADDRESS,
    Ledger,
    WriteConflictError,
    describe_lone_ledger,
    format_ledger_command,
    make_refusal,
    to_not_run_error,
)
from waggle.core.ledger.git_backend import GitLedger
from waggle.core.ledger.git_layout import list_copy_tips, read_metadata
from waggle.core.log.format.device_labels import format_device
from waggle.core.log.journal import config
from waggle.core.log.space import LocalSpace
from waggle.core.log.view import trust

ETCD_SCHEMES = ("etcd://", "etcds://")


class _MissingLedgerError(WaggleError):
    """The previous ledger was not found, and only a person can tell whether it will be back."""


def open_ledger(space: LocalSpace, address: str = "", *, may_search: bool = True) -> Ledger:
    """Return the ledger at `address`, or the space's own ledger.

    Naming an `address` accepts the location that it points to now. No remote is contacted, unless
    this device has yet to find out which of several has the ledger, and `may_search` allows that.
    """
    if address:
        return _open_address(space, address, accepted_location=None)
    ledger = _locate_ledger(space, may_search=may_search)
    if _would_leave_local_ledger(space, ledger):
        raise placement.make_left_behind_error(space, ledger.address)
    return ledger


def _open_address(space: LocalSpace, address: str, accepted_location: str | None) -> Ledger:
    settings = _load_ledger_settings(space)
    if address.startswith(ETCD_SCHEMES):
        from waggle.core.ledger.etcd_backend import EtcdLedger

        return EtcdLedger(_add_project_to_address(space, address), space.name, settings)
    if address in {os.curdir, LOCAL_ADDRESS}:
        return placement.open_local_ledger(space)
    remote = placement.resolve_address(space, address)
    return placement.open_remote_ledger(space, remote, accepted_location)


def _locate_ledger(space: LocalSpace, *, may_search: bool = True) -> Ledger:
    """Return the ledger at the stored address, or else find it."""
    settings = _load_ledger_settings(space)
    if not settings.get("at"):
        on_found = partial(_save_found_address, space)
        return placement.find_ledger(space, on_found, may_search=may_search)
    try:
        ledger = _open_address(space, settings["at"], settings.get("accepted"))
    except errors.InvalidError as error:  # the remote was removed or renamed
        location = settings.get("accepted", settings["at"])
        raise placement.make_lost_remote_error(space, location) from error
    if isinstance(ledger, GitLedger) and is_shared(ledger) and "url" not in settings:
        # Earlier versions stored no URL, and those up to 0.23.2 accepted any location.
        is_in_place = ledger.location == ledger.get_expected_location()
        if is_in_place and ("accepted" not in settings or ledger.find_url()):
            _save_address(space, ledger)
    return ledger


def _would_leave_local_ledger(space: LocalSpace, ledger: Ledger) -> bool:
    """Return whether `ledger` is new to this clone, which already has one of its own."""
    if not isinstance(ledger, GitLedger) or not is_shared(ledger) or ledger.has_local_copy():
        return False
    return placement.open_local_ledger(space).exists_locally()


def is_shared(ledger: Ledger) -> bool:
    """Return whether `ledger` is outside this clone."""
    return ledger.address != LOCAL_ADDRESS


def require_shared_log(space: LocalSpace, log_remotes: Sequence[Remote]) -> None:
    """Raise `not_run` if other devices share the ledger, but the log has no `log_remotes`.

    The ledger only keeps a key from running twice. Answers, approvals, pauses and the tasks that
    give an effect its key are in the log, so whatever starts on their strength needs both.
    """
    if log_remotes:
        return
    try:
        ledger = open_ledger(space)
        if not is_shared(ledger):
            return
        if isinstance(ledger, GitLedger) and not ledger.has_local_copy():
            ledger.fetch_value("")  # if there is no ledger, that is the problem to report
    except WaggleError as error:
        raise to_not_run_error(error) from error
    remote = ledger.address
    if not isinstance(ledger, GitLedger):
        remote = "origin" if "origin" in space.objects.git.list_remotes() else "URL"
    raise make_refusal(
        "not_run",
        f"this device shares the ledger at {ledger.address} but not its log, so it would not learn "
        "of a correction, a refusal or a pause on another device",
        "nothing was run",
        "To share the log, which includes your prompts and the agents' answers and changes, run "
        f"`waggle sync {shlex.quote(remote)}`, or give that command the URL of a private "
        f"repository. {describe_lone_ledger(space.name, 'move')}",
    )


def _add_project_to_address(space: LocalSpace, address: str) -> str:
    """Return an etcd address that includes the project, since projects may share a cluster."""
    if "/" in address.partition("://")[2].rstrip("/"):
        return address
    project = space.config.project or compute_project_id(space.objects.git)
    return f"{address.rstrip('/')}/{project}"


def init_ledger(space: LocalSpace, address: str = "", *, is_previous_gone: bool = False) -> Ledger:
    """Create the ledger if it does not exist, and store its address.

    With `is_previous_gone`, this device's copy stands in for a previous ledger that is lost.
    """
    ledger = open_ledger(space, address)
    try:
        if address:
            _check_previous_ledger(space, ledger, address)
    except _MissingLedgerError as error:
        if not is_previous_gone:  # callers catch the class that belongs to the code
            raise WaggleError(error.code, error.message, error.next_step) from None
        _fill_ledger(space, ledger, _read_known_values(space))
    try:
        ledger.initialize({})
    except WaggleError as error:
        if error.code != "damaged" or not address:
            raise
        # The next step is `ledger restore`, which acts on the saved address.
        _save_address(space, ledger)
        message = f"the ledger's address was saved, but {error.message}"
        raise WaggleError(error.code, message, error.next_step) from error
    if address:
        _save_address(space, ledger)
    elif isinstance(ledger, GitLedger) and is_shared(ledger):
        # A ledger in this clone stays unnamed, so that adding a remote raises the question.
        _save_found_address(space, ledger)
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


def _check_previous_ledger(space: LocalSpace, new_ledger: Ledger, address: str) -> None:
    """Raise if `new_ledger` lacks records of the one in use so far, or may lack some."""
    old_ledger = None
    try:
        old_ledger = _open_current_ledger(space)
        if _get_place(old_ledger) == _get_place(new_ledger):
            return
        old_effects = old_ledger.fetch_values(effects.PREFIX)
    except WaggleError as error:
        _check_unreadable_ledger(space, old_ledger, new_ledger, address, error)
        return
    if _is_same_history(old_ledger, new_ledger) or _has_effects(new_ledger, old_effects):
        return
    raise make_refusal(
        "environment",
        f"the ledger at {_get_place(old_ledger)} has records that {address} lacks, so effects "
        "could run again",
        "nothing was changed",
        f"To take them along, run `{format_ledger_command(space.name, 'move', address)}`. That "
        "closes the old ledger, and tells the other devices of the move.",
    )


def _check_unreadable_ledger(
    space: LocalSpace,
    old_ledger: Ledger | None,
    new_ledger: Ledger,
    address: str,
    error: WaggleError,
) -> None:
    """Raise unless `new_ledger` is known to continue `old_ledger`, which failed with `error`."""
    if error.code == "not_initialised" and not _read_known_values(space):
        return  # there was no previous ledger
    old_tip = None
    if isinstance(old_ledger, GitLedger) and error.code != "unreachable":
        with suppress(WaggleError):  # `error` already says why it cannot be read
            old_tip = old_ledger.fetch_unverified_tip()
    problem = (
        f"waggle cannot tell whether effects have run that {address} has no record of, and that "
        f"would run again there, because {error.problem}"
    )
    if old_ledger is None or old_tip is None:
        if _continues_known_history(space, new_ledger):
            return
    elif not placement.is_closed(space, old_tip):
        if _is_same_history(old_ledger, new_ledger):
            return
        # It exists, so it can be accepted or restored, and then moved.
        raise make_refusal(error.code, problem, "nothing was changed", error.next_step)
    elif error.code != "damaged" and _is_successor(space, old_tip, new_ledger):
        return
    command = format_ledger_command(space.name, "init", address, "--gone")
    raise _MissingLedgerError(
        error.code,
        f"{problem}; nothing was changed",
        f"{error.next_step} If that ledger is lost for good, or there never was one, run "
        f"`{command}`. That keeps the effects that this device knows of, but any other could run "
        "again.",
    )


def _continues_known_history(space: LocalSpace, ledger: Ledger) -> bool:
    """Return whether `ledger` exists and descends from all that this device has seen."""
    if not isinstance(ledger, GitLedger):
        return False
    tip = ledger.fetch_unverified_tip()
    if tip is None:
        return False
    if known_tips := _list_known_tips(space):
        return all(space.objects.is_ancestor(known, tip) for known in known_tips)
    # A clone that has never had a ledger may be told which of the places that it searches has it.
    return "at" not in _load_ledger_settings(space) and placement.is_usual_place(space, ledger)


def _is_successor(space: LocalSpace, closed_tip: str, ledger: Ledger) -> bool:
    """Return whether the ledger that ended with `closed_tip` was moved to `ledger`."""
    if isinstance(ledger, GitLedger):  # devices may have different names for its remote
        exists = ledger.fetch_unverified_tip() is not None
    else:
        is_named = ledger.address == read_metadata(space, closed_tip).closed
        exists = is_named or bool(ledger.fetch_values(""))
    final_values = dict(placement.open_local_ledger(space).iter_values(closed_tip))
    return exists and _has_effects(ledger, final_values)


def _list_known_tips(space: LocalSpace) -> list[str]:
    """Return the tip of this device's copy of its ledger, or of each copy that may be that one."""
    settings = _load_ledger_settings(space)
    if settings.get("at", "").startswith(ETCD_SCHEMES):
        return []
    if settings.get("at"):
        with suppress(errors.InvalidError):  # the remote was removed or renamed
            ledger = _open_address(space, settings["at"], settings.get("accepted"))
            if isinstance(ledger, GitLedger) and (tip := ledger.get_copy_tip()):
                return [tip]
    return list_copy_tips(space)


def _read_known_values(space: LocalSpace) -> dict[str, bytes]:
    """Return the values in this device's copy of its ledger."""
    reader = placement.open_local_ledger(space)
    values: dict[str, bytes] = {}
    for tip in _list_known_tips(space):
        for key, value in reader.iter_values(tip):
            is_effect = key.startswith(effects.PREFIX)
            if key not in values or (is_effect and _is_ahead(value, values[key])):
                values[key] = value
    return values


def _has_effects(ledger: Ledger, values: Mapping[str, bytes]) -> bool:
    """Return whether `ledger` knows as much as `values` do about each effect among them."""
    try:
        present = _fetch_effects(ledger)
    except errors.DamagedError:  # it lacks even what this device has seen
        return False
    return not any(
        key.startswith(effects.PREFIX) and _is_ahead(value, present.get(key))
        for key, value in values.items()
    )


def _get_place(ledger: Ledger) -> str:
    """Return what identifies `ledger` under any name."""
    return ledger.location if isinstance(ledger, GitLedger) else ledger.address


def _is_ahead(value: bytes, other_value: bytes | None) -> bool:
    """Return whether the record `value` of an effect shows more than `other_value` does."""
    effect = effects.decode_effect(value)
    other = effects.decode_optional_effect(other_value)
    if other is None:
        return True
    return other.state != "done" and (effect.state == "done" or effect.attempt > other.attempt)


def _fetch_effects(ledger: Ledger) -> Mapping[str, bytes]:
    """Return the effects in `ledger`, which has none if it does not exist."""
    try:
        return ledger.fetch_values(effects.PREFIX)
    except WaggleError as error:
        if error.code != "not_initialised":
            raise
        return {}


def _open_current_ledger(space: LocalSpace) -> Ledger:
    """Return the ledger in use so far, even if remotes have been added, removed or repointed."""
    settings = _load_ledger_settings(space)
    local = placement.open_local_ledger(space)
    if "at" not in settings and local.exists_locally():
        return local
    url = settings.get("url", "")
    try:
        ledger = _locate_ledger(space)
    except errors.EnvironmentError:
        if "accepted" not in settings:
            raise
        return placement.open_former_place(space, settings["accepted"], url)
    if _would_leave_local_ledger(space, ledger):  # the address is that of another space's ledger
        return local
    if isinstance(ledger, GitLedger) and ledger.location != ledger.get_expected_location():
        return placement.open_former_place(space, ledger.get_expected_location(), url)
    return ledger


def move_ledger(space: LocalSpace, new_address: str) -> int:
    """Close the ledger, copy it to `new_address`, and return the number of values.

    If the move is interrupted, the old ledger stays closed. Repeating the move completes it, on
    this device or on any other that finds the old ledger closed.
    """
    old_ledger = _open_current_ledger(space)
    new_ledger = open_ledger(space, new_address)
    if _get_place(old_ledger) == _get_place(new_ledger):
        raise WaggleError(
            "usage",
            f"nothing was moved, because the ledger is already at {new_address}",
            "Run `waggle effects` to see its contents.",
        )
    new_ledger.check_move_target()
    if _is_same_history(old_ledger, new_ledger):
        # A host may redirect a repository's former URL, so closing one could close both.
        _save_address(space, new_ledger)
        return len(new_ledger.fetch_values(""))
    values = old_ledger.close_and_redirect(_name_successor(space, old_ledger, new_ledger))
    _fill_ledger(space, new_ledger, values)
    _save_address(space, new_ledger)
    if isinstance(old_ledger, GitLedger) and not is_shared(new_ledger) and space.on_notice:
        space.on_notice(_describe_leftover(old_ledger))
    return len(values)


def _fill_ledger(space: LocalSpace, ledger: Ledger, values: Mapping[str, bytes]) -> None:
    """Create `ledger` with the `values` of the one that it replaces, or add those to it."""
    try:
        ledger.initialize(values)
    except WaggleError as error:
        if error.code != "damaged":
            raise
        # `ledger restore` cannot help, because it acts on the old ledger until this one is saved.
        ledger.restore(_merge_diverged_values)
        ledger.initialize(values)
        if space.on_notice:
            space.on_notice(
                f"The ledger at {ledger.address} failed verification, so waggle restored it. "
                "To see whether an effect is now in doubt, run `waggle effects`."
            )
    _update_outdated_effects(ledger, values)


def _is_same_history(old_ledger: Ledger, new_ledger: Ledger) -> bool:
    """Return whether both are git ledgers at the same commit."""
    if not (isinstance(old_ledger, GitLedger) and isinstance(new_ledger, GitLedger)):
        return False
    tip = old_ledger.fetch_unverified_tip()
    return tip is not None and tip == new_ledger.fetch_unverified_tip()


def _name_successor(space: LocalSpace, old_ledger: Ledger, new_ledger: Ledger) -> str:
    """Return the address of `new_ledger` for the devices that still use `old_ledger`."""
    if not is_shared(new_ledger):  # every device would take "this repository" for its own
        return DEVICE_ADDRESS_PREFIX + shorten_id(space.replica)
    if isinstance(old_ledger, GitLedger) and isinstance(new_ledger, GitLedger):
        stored_name = _load_ledger_settings(space).get("at", "origin")
        if new_ledger.address == stored_name and is_shared(old_ledger):
            return (
                _get_usable_url(space, new_ledger) or stored_name
            )  # to them, that is the old place
    return new_ledger.address


def _get_usable_url(space: LocalSpace, ledger: GitLedger) -> str:
    """Return the URL without credentials of the remote that `ledger` is named after, or ""."""
    url = space.objects.git.find_remote_url(ledger.address) or ""
    if url and os.path.isabs(ledger.location):
        return ledger.location
    return re.sub(r"^(https?://)[^/]*@", r"\1", url)  # ssh needs its user name, which is no secret


def _update_outdated_effects(ledger: Ledger, values: Mapping[str, bytes]) -> None:
    """Write the effects among `values` of which `ledger`, once an older copy, knows less."""
    for key, current in ledger.fetch_values(effects.PREFIX).items():
        if key in values and _is_ahead(values[key], current):
            with suppress(WriteConflictError):  # a device has gone on with it in the meantime
                ledger.put(key, values[key], current)


def _describe_leftover(old_ledger: GitLedger) -> str:
    command = shlex.join(("git", "push", old_ledger.address, "--delete", old_ledger.ref))
    return (
        f"The closed ledger at {old_ledger.address} still has the keys and the output of the "
        "earlier effects, and it keeps other clones from running effects. If no other clone will "
        f"run any, you can delete it with `{command}`. The host or other clones may keep copies, "
        "so replace any secret that an effect has printed."
    )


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


def _save_found_address(space: LocalSpace, ledger: GitLedger) -> None:
    """Store the address of `ledger`, unless there is one or it is the URL in WAGGLE_REMOTE."""
    # That URL may hold a token. This device's copy still keeps it from using another ledger.
    is_temporary = bool(space.remote_variable) and not ledger.find_url()
    if not (is_temporary or _load_ledger_settings(space).get("at")):
        _save_address(space, ledger)


def _save_address(space: LocalSpace, ledger: Ledger) -> None:
    settings = {**_load_ledger_settings(space), "at": ledger.address}
    settings.pop("accepted", None)
    settings.pop("url", None)
    if isinstance(ledger, GitLedger):  # a remote's name can later point to another repository
        settings["accepted"] = ledger.location
        if url := _get_usable_url(space, ledger):
            settings["url"] = url
    config.update_config(space.store_dir, ledger=settings)


def _load_ledger_settings(space: LocalSpace) -> Mapping[str, str]:
    """Read the ledger settings from disk, because another process may have moved the ledger."""
    # This also upgrades an old store first, which would take a new ledger for a choice of remote.
    return space.read_sync_settings().ledger
