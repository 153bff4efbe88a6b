"""`make demo` installs a subset of what the other targets install. `make lock` writes both."""

from __future__ import annotations

import re
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PIN = re.compile(r"([\w.-]+)==(\S+)(?: ;[^\\\n]+)?((?:\s*\\\n +--hash=sha256:\w+)+)")


def read_pins(name: str) -> dict[tuple[str, str], list[str]]:
    """Return the hashes of each package and version. The file may hold nothing else."""
    text = re.sub(r"#.*", "", (ROOT / name).read_text("utf-8"))
    assert PIN.sub("", text).split() == [], "an option, an address or a package without hashes"
    return {(package, version): hashes.split() for package, version, hashes in PIN.findall(text)}


def test_both_files_pin_the_same_versions_and_hashes() -> None:
    everything = read_pins("requirements.lock")
    for pin, hashes in read_pins("requirements-run.lock").items():
        assert everything.get(pin) == hashes, f"{pin} differs: run `make lock`"


def test_the_demo_installs_the_dependencies_and_no_development_tool() -> None:
    settings = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))

    def list_names(requirements: list[object]) -> set[str]:
        return {re.split(r"[^\w-]", item)[0] for item in requirements if isinstance(item, str)}

    needed = list_names(settings["project"]["dependencies"] + settings["build-system"]["requires"])
    pinned = {package for package, _ in read_pins("requirements-run.lock")}
    assert needed <= pinned, "run `make lock`"
    assert pinned & list_names(settings["dependency-groups"]["dev"]) <= needed
