"""The files that run waggle under systemd and launchd."""

from __future__ import annotations

import configparser
import plistlib
import re
import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
EXAMPLES = ROOT / "examples"
_SIGNS_OF_A_SERVICE = r"ExecStart|ProgramArguments|<key>Program</key>"


def parse_systemd_service(text: str) -> configparser.SectionProxy:
    """Return the `[Service]` section of a unit."""
    parser = configparser.ConfigParser(interpolation=None, strict=False)
    parser.read_string(text)
    return parser["Service"]


def read_systemd_service(home: str) -> configparser.SectionProxy:
    """Return the `[Service]` section of the worker's unit, for a user with this `home`."""
    text = (EXAMPLES / "waggle-worker@.service").read_text()
    return parse_systemd_service(text.replace("%h", home))


def read_launchd_job() -> dict:
    """Return the worker's property list."""
    return plistlib.loads((EXAMPLES / "waggle-worker.plist").read_bytes())


def find_service_definitions() -> list[Path]:
    """Return the files that define a service by their name, or that hold such a definition."""
    arguments = ("ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", ":!tests")
    listing = subprocess.run(["git", *arguments], cwd=ROOT, capture_output=True, check=True)
    paths = [ROOT / name for name in listing.stdout.decode().split("\0")[:-1]]
    return [path for path in paths if path.is_file() and _defines_service(path)]


def _defines_service(path: Path) -> bool:
    if path.suffix in {".service", ".plist"}:
        return True
    return re.search(_SIGNS_OF_A_SERVICE.encode(), path.read_bytes()) is not None
