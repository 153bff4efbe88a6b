"""The process that runs the command of `waggle once` and outlives it; see ledger/command.py."""

from __future__ import annotations

from waggle.core.ledger.base import Ledger
from waggle.core.ledger.command import CommandJob, serve_job
from waggle.core.log.space import LocalSpace
from waggle.interfaces import system
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.effects.once import open_space_and_ledger


def open_job_space(job: CommandJob) -> tuple[LocalSpace, Ledger]:
    """Open the space and the ledger that `job` names."""
    context = Context(
        cwd=job.cwd, environ=job.environ, runtime=system.create_runtime(), space=job.space
    )
    return open_space_and_ledger(context.open_space)


if __name__ == "__main__":
    serve_job(open_job_space)
