"""Git hosts that break the guarantees which a ledger needs."""

from __future__ import annotations

from pathlib import Path

from tests.support.ledger.ledger_hosts import Device, create_hub

FAULTY_HOSTS = {
    "both succeeded": """
case "$2" in git-receive-pack*)
    copy=$(mktemp -d "$hub-XXXXXX"); cp -r "$hub/." "$copy"; sleep 0.3
    git receive-pack "$copy"
    git -C "$hub" fetch -q --prune "$copy" "+refs/*:refs/*" >&2; rm -rf "$copy" ;;
*) git upload-pack "$hub" ;;
esac""",
    "were stale": """
late="$hub-late"; [ -d "$late" ] || git init -q --bare "$late"
case "$2" in git-receive-pack*)
    git receive-pack "$hub"
    exec >/dev/null 2>&1 </dev/null
    (sleep 1; git -C "$late" fetch -q --prune "$hub" "+refs/*:refs/*") & ;;
*) git upload-pack "$late" ;;
esac""",
    "disappeared": """
case "$2" in git-receive-pack*)
    git receive-pack "$hub"
    git -C "$hub" for-each-ref --format="delete %(refname)" | git -C "$hub" update-ref --stdin ;;
*) git upload-pack "$hub" ;;
esac""",
}
"""Faulty ssh hosts, keyed by the text that the probe reports for them.

One has no lock, one serves a copy that is a second behind, and one loses refs.
"""


def create_device_with_faulty_host(directory: Path, fault: str) -> Device:
    """Return a device whose remote has the given fault."""
    hub_path = create_hub(directory / "hub.git")
    device = Device(directory / "one", f"ssh://host{hub_path}")
    script = f"#!/bin/sh\nhub='{hub_path}'\n{FAULTY_HOSTS[fault]}\n"
    (device.directory / ".git" / "ssh").write_text(script, encoding="utf-8")
    return device
