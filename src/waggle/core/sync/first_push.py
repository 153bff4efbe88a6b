"""The first push of this device's log to a remote, which is measured before and checked after."""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from waggle.base.git.remote import Mirror, Remote
from waggle.base.git.transport import PushResult, Transport
from waggle.base.utils.model import Model
from waggle.core.log.space import LocalSpace


class FirstPush(Model, frozen=True, kw_only=True):
    """What is about to be published to a remote that has never had this replica's log."""

    remote: str
    """The name of the remote."""
    entries: int
    """The number of entries in the log."""
    bytes: int
    """Its size on this disk, including the commits of candidates."""


First = FirstPush  # the released name


def measure_first_push(space: LocalSpace, remote: Remote, mirror: Mirror, tip: str) -> FirstPush:
    """Return what pushing the log at `tip` adds to `remote`, whose refs are in `mirror`."""
    size = space.objects.measure_disk_usage_excluding(
        [tip], f"refs/remotes/{remote.name}/", older=[*mirror.refs.values()]
    )
    entries = space.journal.get_head(space.name)[0]
    return FirstPush(remote=remote.name, entries=entries, bytes=size)


def push_and_check_visible(
    transport: Transport, remote: Remote, name: str, push: Callable[[], PushResult]
) -> PushResult:
    """Call `push`, and report a failure for the ref `name` if others cannot fetch it."""
    pushed = push()
    ref_result = pushed.refs.get(name)
    if ref_result is None or ref_result.failure is not None:
        return pushed
    failure = transport.detect_hidden_ref(remote, name)
    return replace(pushed, refs={**pushed.refs, name: replace(ref_result, failure=failure)})
