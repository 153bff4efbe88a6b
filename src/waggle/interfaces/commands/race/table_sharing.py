"""Exchanges a table's log with a remote, which happens only in a run that asks for it."""

from __future__ import annotations

from collections.abc import Collection

from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.git.remote import Remote, get_remote_url
from waggle.base.git.transport import Transport
from waggle.base.utils.text import format_count
from waggle.core.log.space import LocalSpace
from waggle.core.log.view import trust
from waggle.core.state.task_lists import list_steps_added_since
from waggle.core.sync.git_sync import GitSync
from waggle.core.sync.send_check import get_hidden_replicas
from waggle.interfaces.commands.context import Context

TIMEOUT_S = 120
_SHARED_AT = "table shared at"


def resolve_share_remotes(context: Context, name: str) -> list[Remote]:
    """Return the project's remote or the URL `name`, as a table's own repository can reach it."""
    git = context.space.objects.git
    remotes = context.space.resolve_remotes([name], context.cwd)
    return [replace(remote, location=get_remote_url(git, remote)) for remote in remotes]


def refuse_earlier_rows(space: LocalSpace, steps: Collection[str], remote: Remote) -> None:
    """Raise `not_allowed` if sharing would publish rows other than `steps`, which were private."""
    shared_at = int(space.journal.get_meta(f"{_SHARED_AT} {remote.location}") or 0)
    others = set(list_steps_added_since(space.refresh_view(), shared_at)).difference(steps)
    if others:
        raise WaggleError(
            "not_allowed",
            "the table was not shared, because that would also publish "
            f"{format_count(len(others), 'row')} from earlier runs that your input no longer has. "
            "waggle can share only the whole table, with its history. No model was asked",
            "To share the earlier rows too, run this command once on a file that has both the "
            "earlier and the present rows. To share only the present rows, start a new table "
            f"with a new key, such as `--key second-try`, and add `--labels-from {space.name}` to "
            "keep your labels. You will then pay for the other rows again.",
        )


def exchange_table(context: Context, remotes: Collection[Remote]) -> None:
    """Send and receive the log of the table in `context`. Raise `unreachable` if that fails."""
    space = context.space
    transport = Transport(context.repository.common_dir, context.environ, TIMEOUT_S)
    context.register_stop(transport.cancel)
    hidden = get_hidden_replicas(space, send_only=False)
    exchange = GitSync(space, transport, hidden=hidden)
    report = exchange.sync(list(remotes), lambda _exchanged: None)
    for exchanged in report.remotes:
        if trouble := exchanged.trouble:
            message = (
                f"waggle could not send the table to the remote {exchanged.remote}, or receive "
                f"others' work from it: {trouble.text}"
            )
            raise WaggleError("unreachable", message, trouble.next_step)
    space.refresh_view()
    for remote in remotes:
        shared_at = str(space.view.get_latest_timestamp())
        space.journal.set_meta(f"{_SHARED_AT} {remote.location}", shared_at)


def refuse_unknown_devices(space: LocalSpace) -> None:
    """Raise `not_allowed` if a device has worked on the table, and nobody has said whose it is."""
    view = space.read_snapshot()
    decided = trust.load_device_decisions(view.db).effective
    unknown = [replica for replica in view.list_untrusted() if replica not in decided]
    if unknown:
        options = f"--space {space.name} --reason TEXT"
        # Unlike `members trust`, it takes only one device.
        distrust = " and ".join(f"`waggle members distrust {item} {options}`" for item in unknown)
        raise WaggleError(
            "not_allowed",
            "no model was asked, because another computer has worked on this shared table, and "
            "you have not said whether you trust it. waggle ignores its answers until you do, so "
            "you would pay for the same rows again",
            "If that computer is yours or a colleague's, and its answers and approvals should "
            f"count, run `waggle members trust --operator {' '.join(unknown)} {options}`. If you "
            f"do not know it, run {distrust}. Replace TEXT with your reason. Then repeat this "
            "command.",
        )
