"""Starts `waggle once` for a task in a clean checkout, one task of an effect at a time.

An effect's lock is held only from the last look at the ledger until the attempt is recorded there.
From then on that record keeps the other tasks waiting, even if this process is killed.
"""

from __future__ import annotations

import os
import subprocess
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import IO

from msgspec import Struct

from waggle.base.errors import NotRunError, WaggleError
from waggle.base.utils.files import write_private_file
from waggle.base.utils.polling import iter_poll_intervals
from waggle.base.utils.process import terminate_process
from waggle.core.ledger import effects, factory, requests
from waggle.core.ledger.command import read_tail
from waggle.core.ledger.effects import Effect
from waggle.core.ledger.locks import Lock
from waggle.core.ledger.once import EffectDirectory, compute_command_digest
from waggle.core.log.space import LocalSpace
from waggle.core.state.effect_tasks import TASK_PREFIX, build_agent_name, build_key_prefix
from waggle.isolation.worktree import run_dirs
from waggle.workqueue.effects.rule import EffectAnswer

LOCK_LEASE_S = 60
LOCK_WAIT_S = 10.0
"""How long to wait for another device that is starting the same effect."""
ERROR_CHARS_MAX = 600
_NOT_RUN_STATUSES = (effects.EXIT_NOTHING_HAPPENED, 125)
"""The statuses of `once` after which no command can still be using its checkout."""
# `once` binds a key to its arguments, so the checkout's path is passed in the environment.
# It would take WAGGLE_REPO as its own setting, and not pass it on.
_ENTER_CHECKOUT = f"""cd "$WAGGLE_TREE" || exit {effects.EXIT_NOTHING_HAPPENED}
export WAGGLE_REPO="$WAGGLE_CLONE"
case $1 in
  */*) test -x "$1" && exec "$@";;
  *) command -v "$1" >/dev/null && exec "$@";;
esac
echo "cannot start $1" >&2
exit {effects.EXIT_NOTHING_HAPPENED}"""


class _Launch(Struct, frozen=True):
    process: subprocess.Popen[bytes]
    stderr_file: IO[bytes]
    tree: str


def _write_answers(tree: str, answers: Sequence[EffectAnswer]) -> dict[str, str]:
    """Write `answers` beside the checkout `tree`, and return the variables that name them."""
    # In the run's directory, they last exactly as long as the checkout.
    directory = os.path.join(os.path.dirname(tree), "answers")
    os.mkdir(directory, mode=0o700)
    variables = {"WAGGLE_ANSWERS": directory}
    for answer in answers:
        assert answer.text is not None  # noqa: S101 - the rule waits for it
        path = os.path.join(directory, f"{answer.task}.md")
        write_private_file(path, answer.text)
        if len(answers) == 1:
            variables["WAGGLE_ANSWER_FILE"] = path
    return variables


class Launcher:
    """Starts effects, and follows those that this process has started."""

    def __init__(self, space: LocalSpace, environ: Mapping[str, str], worktrees_dir: str) -> None:
        self._space = space
        self._environ = environ
        self._directory = os.path.join(worktrees_dir, f"effects-{space.replica[:12]}")
        self._launches: dict[str, _Launch] = {}

    def fetch_records(self, name: str) -> dict[str, Effect]:
        """Return the ledger's records of the effect `name` by key, settling abandoned attempts."""
        ledger = factory.open_ledger(self._space)
        records = {}
        for path, value in ledger.fetch_values(effects.PREFIX + build_key_prefix(name)).items():
            key = path.removeprefix(effects.PREFIX)
            records[key] = effects.decode_effect(value)
            if records[key].state in {"running", "in doubt"}:
                records[key] = EffectDirectory(self._space, ledger, key).settle(value)
        return records

    @contextmanager
    def lock_effect(self, name: str) -> Iterator[Lock]:
        """Keep all other processes from starting the effect `name`, or raise `not_run`."""
        ledger = factory.open_ledger(self._space)
        lock = Lock(self._space, ledger, TASK_PREFIX + name, build_agent_name(name))
        try:
            lock.acquire(LOCK_LEASE_S, LOCK_WAIT_S)
        except NotRunError as error:  # its advice is about the options of `waggle lock`
            minutes = (LOCK_LEASE_S * 1000 + effects.CLOCK_SKEW_MS) // 60_000
            advice = (
                "Run `waggle work` again. If the device that holds the lock was killed, the lock "
                f"expires after {minutes} minutes."
            )
            raise WaggleError("not_run", error.message, advice) from error
        try:
            yield lock
        finally:
            lock.release()

    def check_out(self, key: str, commit: str) -> str:
        """Return a new checkout of `commit` for the task with `key`."""
        space = self._space
        directory = os.path.join(self._get_checkouts_dir(key), space.runtime.entropy(4).hex())
        return run_dirs.create_worktree(space.repository, directory, commit).tree

    def remove_checkout(self, tree: str) -> None:
        """Remove a checkout that `check_out` has returned, and its answers."""
        run_dirs.remove_run_dir(os.path.dirname(tree))

    def remove_all_checkouts(self, key: str) -> None:
        """Remove the checkouts for `key`, in which no command may be running."""
        run_dirs.remove_run_dir(self._get_checkouts_dir(key))

    def _get_checkouts_dir(self, key: str) -> str:
        return os.path.join(self._directory, compute_command_digest(self._space.name, key)[:16])

    def start(
        self,
        key: str,
        offer: requests.OfferedEffect,
        commit: str,
        tree: str,
        lock: Lock,
        answers: Sequence[EffectAnswer],
    ) -> None:
        """Start `offer` in the checkout `tree`, and wait until it has begun or was declined."""
        space = self._space
        environ = {
            **self._environ,
            "WAGGLE_COMMIT": commit,
            "WAGGLE_TREE": tree,
            "WAGGLE_CLONE": space.repository.work_tree or space.repository.common_dir,
        }
        environ.pop("WAGGLE_ANSWER_FILE", None)  # the worker's own would pass for an answer
        environ.update(_write_answers(tree, answers))
        argv = ["sh", "-c", _ENTER_CHECKOUT, "sh", *requests.build_command(offer, ())]
        effect_dir = EffectDirectory(space, factory.open_ledger(space), key)
        earlier_attempt = effect_dir.find_running_attempt_id()
        stderr_file = tempfile.TemporaryFile()  # noqa: SIM115 - closed when the process exits
        # With the lock, `once` keeps this device's other tasks waiting if this process dies now.
        inherited = [] if lock.lock_fd is None else [lock.lock_fd]
        process = requests.spawn_once(space, offer, key, argv, environ, stderr_file, inherited)
        self._launches[key] = _Launch(process, stderr_file, tree)
        for interval_s in iter_poll_intervals():
            has_begun = effect_dir.find_running_attempt_id() not in {None, earlier_attempt}
            if has_begun or process.poll() is not None:
                return
            space.runtime.sleep_s(interval_s)

    def list_followed_keys(self) -> list[str]:
        """Return the keys whose process has not been collected yet."""
        return list(self._launches)

    def collect_ended(self) -> dict[str, str]:
        """Return the exit status and last output of each process that has ended, by key."""
        ended = {}
        for key, launch in list(self._launches.items()):
            if launch.process.poll() is not None:
                del self._launches[key]
                if launch.process.returncode in _NOT_RUN_STATUSES:
                    self.remove_checkout(launch.tree)
                with launch.stderr_file:
                    output = " ".join(read_tail(launch.stderr_file, ERROR_CHARS_MAX).split())
                ended[key] = f"exit status {launch.process.returncode}: {output}".removesuffix(": ")
        return ended

    def detach(self) -> None:
        """Stop following the running effects. Their commands keep running."""
        while self._launches:
            _, launch = self._launches.popitem()
            terminate_process(launch.process)
            launch.stderr_file.close()
