"""A user's shell on something like a Mac. docs/development/testing.md says what it lacks."""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

OPEN_FILES_MAX = 256
LINUX_PROGRAMS = frozenset({
    "bwrap", "flock", "free", "gawk", "getent", "ionice", "ldd", "mawk", "nproc", "nsenter",
    "prlimit", "python", "setsid", "shuf", "systemctl", "systemd-inhibit", "systemd-run", "tac",
    "taskset", "timeout", "unshare", "xdg-open",
})  # fmt: skip
GNU_OPTIONS = {
    "cp": "--?*|-[tTu]",
    "date": "--?*|-d",
    "du": "--?*|-b",
    "find": "-printf|-regextype",
    "grep": "--perl-regexp|-[PZ]*|-[!-][PZ]*|-[!-]?[PZ]*|-[!-]??[PZ]*",
    "readlink": "--?*|-[em]",
    "sed": "--?*|-i|-z",
    "stat": "--?*|-c",
}
"""Shell patterns for the options that BSD programs lack or understand differently."""
WAGGLE_SCRIPT = f'exec {shlex.quote(sys.executable)} -m waggle "$@"'


def install_programs(directory: Path) -> None:
    """Fill `directory` with the programs on PATH, as far as a Mac has them, and with waggle."""
    scripts = {
        name: f'for word; do case $word in --) break;; {pattern}) echo "{name}: illegal option '
        f'$word" >&2; exit 64;; esac; done\nexec {shutil.which(name)} "$@"'
        for name, pattern in GNU_OPTIONS.items()
    }
    scripts["sh"] = f'exec {shutil.which("bash")} --posix "$@"'
    scripts["uname"] = f'{shutil.which("uname")} "$@" | sed s/Linux/Darwin/'
    scripts["waggle"] = WAGGLE_SCRIPT
    scripts["python3"] = f'exec {shlex.quote(os.path.realpath(sys.executable))} "$@"'
    if awk := shutil.which("original-awk"):
        scripts["awk"] = f'exec {awk} "$@"'
    for name, script in scripts.items():
        (directory / name).write_text(f"#!/bin/sh\n{script}\n")
        (directory / name).chmod(0o755)
    for source in os.get_exec_path():
        for program in Path(source).absolute().glob("*"):
            link = directory / program.name
            if program.name not in LINUX_PROGRAMS and not os.path.lexists(link):
                link.symlink_to(program)


class Mac:
    """A home directory and a temporary directory below `root`, and a shell that uses them."""

    def __init__(self, root: Path, programs: Path) -> None:
        self.home = root / "Users/ann"
        self.project = self.home / "project"
        temp_dir = f"var/folders/x7/{'k' * 24}0000gn/T"
        for directory in (self.project, root / "private" / temp_dir):
            directory.mkdir(parents=True)
        (root / "var").symlink_to("private/var")
        dropped = ("WAGGLE_", "XDG_", "DISPLAY", "DBUS_", "VIRTUAL_ENV")
        self.env = {
            **{name: text for name, text in os.environ.items() if not name.startswith(dropped)},
            "HOME": str(self.home),
            "USER": "ann",
            "TMPDIR": f"{root}/{temp_dir}/",
            "PATH": str(programs),
            "WAGGLE_SANDBOX": "none",  # the tests of Seatbelt provide a stand-in for it
            "PYTHONPATH": str(Path(__file__).with_name("site")),
        }

    def start(self, script: str) -> subprocess.Popen[str]:
        """Start a shell script in the project. It stops at the first command that fails."""
        return subprocess.Popen(
            ["/bin/bash", "-euc", f"ulimit -Sn {OPEN_FILES_MAX}\n{script}"],
            cwd=self.project,
            env=self.env,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )

    def run(self, script: str, status: int = 0) -> str:
        """Run a shell script, check its exit status, and return its output and errors."""
        with self.start(script) as shell:
            try:
                output, _ = shell.communicate()
            finally:
                shell.kill()
        assert shell.returncode == status, output
        return output

    def write(self, files: dict[str, str]) -> None:
        """Write files, given by their paths relative to the project."""
        for path, text in files.items():
            (self.project / path).parent.mkdir(parents=True, exist_ok=True)
            (self.project / path).write_text(text)

    def create_repository(self, files: dict[str, str]) -> None:
        """Make the project a repository with one commit of `files`."""
        self.write(files)
        self.run("git init -q -b main; git add -A; git commit -qm first")
