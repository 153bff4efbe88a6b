"""A remote that is paced as some host is, and that a test can stall or make refuse.

It is a local repository behind a stand-in for ssh, so no host is ever contacted.
"""

from __future__ import annotations

import shlex
from pathlib import Path

from tests.support.queue.team import Team

_SSH = """#!/bin/sh
[ "$1" = -G ] && exit 0
for last; do :; done
while [ "$(cat {mode})" = stalls ]; do : > {mode}.holds-"$REMOTE_CALLER"; sleep 0.2; done
[ "$(cat {mode})" = refuses ] && {{ echo "ssh: Connection refused" >&2; exit 255; }}
exec sh -c "$last"
"""


class PacedRemote:
    """Routes the clones of `team` to its remote through `host`. It only selects the rate limits."""

    def __init__(self, team: Team, host: str) -> None:
        self._mode = team.directory / "remote-mode"
        self.set_mode("works")
        ssh = team.directory / "ssh"
        ssh.write_text(_SSH.format(mode=shlex.quote(str(self._mode))))
        ssh.chmod(0o755)
        for device in team.devices:
            team.git("config", "core.sshCommand", shlex.quote(str(ssh)), cwd=device)
            team.git("remote", "set-url", "origin", f"git@{host}:{team.hub}", cwd=device)
            team.json("init", "--remote", "origin", cwd=device)

    def has_held(self, caller: str) -> bool:
        """Return whether it has stalled a process whose `REMOTE_CALLER` variable is `caller`."""
        return Path(f"{self._mode}.holds-{caller}").exists()

    def set_mode(self, mode: str) -> None:
        """Switch to `works`, `stalls` or `refuses`. That also decides the requests that wait."""
        draft = Path(f"{self._mode}.new")
        draft.write_text(mode)
        draft.replace(self._mode)
