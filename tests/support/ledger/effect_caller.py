"""A device that requests effects while faults are injected at random.

    python -m tests.support.ledger.effect_caller REPOSITORY COUNTER SEED KEY...

It exits when every key is done or in doubt. Its agent requests a few effects at a time and is
sometimes killed. Its runners are also killed, or suspended for a while. Each fault is a row in
COUNTER.events. Agents are forked, because starting Python takes longer than they live.
"""

from __future__ import annotations

import os
import random
import signal
import sys
import time

from tests.support.ledger import faulty_runner

from waggle.base.errors import WaggleError
from waggle.core.ledger import command
from waggle.core.ledger.once import OnceRequest, compute_command_digest
from waggle.core.log.format.entry import Agent

HAPPEN = 'echo "$WAGGLE_KEY" >> "$0"'
DIE = '{ kill -KILL $PPID; echo "runners killed" >> "$0.events"; }'
COMMANDS = (
    HAPPEN,
    f"sleep 0.$(($$ % 3)); {HAPPEN}; sleep 0.$(($$ % 3))",
    f'[ "$WAGGLE_ATTEMPT" -gt 1 ] || exit 75; {HAPPEN}',
    f"{HAPPEN}; exit 1",
    f'{HAPPEN}; [ "$WAGGLE_ATTEMPT" -gt 1 ] || {DIE}',
)
"""The commands, used in turn.

They succeed immediately, succeed slowly, succeed on the second attempt, exit with an inconclusive
status, and kill their runner.
"""
RETRY_DELAY_S = 0.05
"""How long an agent waits if an effect is running on another device."""
BATCH = 8
FAULT_PROBABILITY = 0.7
ALIVE_S_MAX = 4.0
"""The longest life of an agent with faults, which are `FAULT_PROBABILITY` of all agents.

Each agent requests `BATCH` effects.
"""


class Caller:
    """One device, as its agent uses it."""

    def __init__(self, directory: str, counter: str, *, has_faults: bool) -> None:
        self._directory = directory
        self._counter = counter
        self._has_faults = has_faults

    def request_effect(self, key: str) -> bool:
        """Request an effect, and return whether it is now done or in doubt."""
        argv = ("sh", "-c", COMMANDS[int(key.rpartition("-")[2]) % len(COMMANDS)], self._counter)
        request = OnceRequest(
            key=key, command_digest=compute_command_digest(*argv), by=Agent(name="caller")
        )
        job = command.CommandJob(
            request=request, argv=argv, cwd=self._directory, environ=dict(os.environ), space="main"
        )
        runner = faulty_runner.__name__ if self._has_faults else command.RUNNER_MODULE
        try:
            result = command.run_command_once(job, lambda _number, _data: None, runner)
        except WaggleError as error:
            if error.code not in {"undecided", "not_run"}:
                raise
            return error.code == "undecided" and "may have happened" in error.message
        return result.effect.state in {"done", "in doubt"} and not result.ledger_warning


def run_agent(caller: Caller, keys: list[str], decided_path: str) -> None:
    """Request each effect, and record those that are done or in doubt.

    The rest are left to a later agent, because other devices may be waiting for this one.
    """
    for key in keys:
        if caller.request_effect(key):
            with open(decided_path, "a") as file:
                file.write(f"{key}\n")
        else:
            time.sleep(RETRY_DELAY_S)


def main(directory: str, counter: str, seed: str, *requested_keys: str) -> None:
    """Run one agent after another until every effect is done or in doubt."""
    rng, decided_path, keys = random.Random(seed), f"{directory}/.git/decided", list(requested_keys)
    while keys:
        rng.shuffle(keys)
        has_faults = rng.random() < FAULT_PROBABILITY
        agent = os.fork()
        if agent == 0:
            if has_faults:  # the signal kills the process immediately
                signal.setitimer(signal.ITIMER_REAL, rng.uniform(0.1, ALIVE_S_MAX))
            run_agent(Caller(directory, counter, has_faults=has_faults), keys[:BATCH], decided_path)
            os._exit(0)
        _, status = os.waitpid(agent, 0)
        if os.WIFSIGNALED(status) and os.WTERMSIG(status) == signal.SIGALRM:
            faulty_runner.record_event("callers killed", counter)
        elif status:
            sys.exit(f"an agent exited with status {status}")
        if os.path.exists(decided_path):
            with open(decided_path) as file:
                keys = sorted(set(keys) - set(file.read().split()))


if __name__ == "__main__":
    main(*sys.argv[1:])
