"""Race the real clients in each of waggle's other sandbox modes.

    python -m bench.clients.modes [--install DIR] [--client NAME]... [--out FILE]

Container mode runs once as an ordinary user and once as root with Docker's default capabilities.
Clients treat root differently: Claude Code refuses to run unattended as root outside a sandbox.
On a Mac only Seatbelt is tried. Elsewhere the tests' stand-in for `sandbox-exec` plays its part.
The exit status is 1 if a client fails in any mode.
"""

from __future__ import annotations

import argparse
import os
import sys
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path

from msgspec import Struct, structs
from tests.support.sandbox.seatbelt import provide_sandbox_exec

from bench.clients.install import PACKAGES, install
from bench.clients.model import ScriptedModel
from bench.clients.race import RepairResult, create_sample_project, measure_repair
from bench.pages import get_page, write_results_section

CLIENTS = ("claude", "codex")
_DOCKER_CAPABILITIES = (
    "chown", "dac_override", "fowner", "fsetid", "kill", "setgid", "setuid", "setpcap",
    "net_bind_service", "net_raw", "sys_chroot", "mknod", "audit_write", "setfcap",
)  # fmt: skip
_AS_USER = ("unshare", "--user", "--map-user=1000", "--map-group=1000")
_AS_ROOT = (
    *(("unshare", "--map-root-user") if os.getuid() else ()),
    *("setpriv", f"--bounding-set=-all,+{',+'.join(_DOCKER_CAPABILITIES)}"),
)


class Mode(Struct, frozen=True):
    """One way to start a race."""

    title: str
    options: tuple[str, ...]
    launcher: tuple[str, ...] = ()


_SEATBELT_MODE = Mode("Seatbelt", ("--sandbox", "seatbelt"))
_LINUX_MODES = (
    Mode("Container mode", ("--sandbox", "container"), _AS_USER),
    Mode("Container mode, as root", ("--sandbox", "container"), _AS_ROOT),
    Mode("Without the allow-list", ("--network", "any")),
    structs.replace(_SEATBELT_MODE, title="The stand-in for Seatbelt"),
)
MODES = (_SEATBELT_MODE,) if sys.platform == "darwin" else _LINUX_MODES


def measure_modes(client: str, programs: Path, work: Path) -> list[RepairResult]:
    """Have `client` fix the bug in each mode."""
    results = []
    with ScriptedModel() as model:
        for n, mode in enumerate(MODES):
            url = model.get_scenario_url("repair")
            sample = create_sample_project(work / f"{client}-{n}", programs, url)
            environ = provide_sandbox_exec(work / "stand-in", sample.environ)
            sample = structs.replace(sample, launcher=mode.launcher, environ=environ)
            results.append(measure_repair(client, sample, *mode.options))
            print(f"{client}, {mode.title}: {results[-1]}", flush=True)
    return results


def render_table(results: Mapping[str, Sequence[RepairResult]]) -> str:
    """Return the modes' section of the page."""
    rows = [
        ("Client", "Version", *(mode.title for mode in MODES)),
        *(
            (client, PACKAGES[client].version, *map(_format_result, outcomes))
            for client, outcomes in results.items()
        ),
    ]
    header, *lines = (f"| {' | '.join(row)} |" for row in rows)
    legend = "Each cell says whether the client fixed the bug and ran the test itself."
    rule = "|---" * len(rows[0]) + "|"
    return "\n".join(("## Other sandbox modes", "", legend, "", header, rule, *lines))


def _format_result(result: RepairResult) -> str:
    if not result.repaired:
        return f"no: {result.status_text}"
    return "yes" if result.tested else "no: it did not run the test"


def write_section(programs: Mapping[str, Path], page: Path) -> bool:
    """Test the installed clients, write the modes' section, and return whether all succeeded."""
    with tempfile.TemporaryDirectory(prefix="waggle-modes-") as work:
        results = {
            client: measure_modes(client, programs[client], Path(work))
            for client in CLIENTS
            if client in programs
        }
    write_results_section(page, render_table(results))
    return all(item.repaired and item.tested for items in results.values() for item in items)


def main() -> None:
    """Install the clients, race them, and write the page."""
    parser = argparse.ArgumentParser(prog="python -m bench.clients.modes", description=__doc__)
    parser.add_argument("--install", type=Path, default=Path.home() / ".cache" / "waggle-clients")
    parser.add_argument("--client", action="append", choices=CLIENTS)
    parser.add_argument("--out", type=Path, default=get_page("clients"))
    args = parser.parse_args()
    programs = {client: install(client, args.install) for client in args.client or CLIENTS}
    if not write_section(programs, args.out):
        sys.exit(1)


if __name__ == "__main__":
    main()
