"""The example files that run a worker under systemd and launchd."""

from __future__ import annotations

import configparser
import plistlib
from pathlib import Path

EXAMPLES = Path(__file__).resolve().parents[2] / "examples"


def read_systemd_service(home: str) -> configparser.SectionProxy:
    """Return the `[Service]` section of the worker's unit, for a user with this `home`."""
    parser = configparser.ConfigParser(interpolation=None)
    parser.read_string((EXAMPLES / "waggle-worker@.service").read_text().replace("%h", home))
    return parser["Service"]


def read_launchd_job() -> dict:
    """Return the worker's property list."""
    return plistlib.loads((EXAMPLES / "waggle-worker.plist").read_bytes())
