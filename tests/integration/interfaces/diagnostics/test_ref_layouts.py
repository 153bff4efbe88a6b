"""`waggle doctor --remote` finds which refs a host accepts, and leaves none behind."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from tests.conftest import World
from tests.support.sync.hosts import create_bare_repo
from tests.support.sync.remotes import make_remote

from waggle.base.git.transport import LOG_REF_PREFIXES, Transport, probe_ref_prefixes
from waggle.interfaces.diagnostics.findings import Diagnosis
from waggle.interfaces.diagnostics.remotes import diagnose_ref_layouts

REFUSE = """case "$1" in {pattern}) echo "refs outside what this host takes" >&2; exit 1;; esac"""


def diagnose_hub(world: World, hub: Path) -> list[Diagnosis]:
    space = world.open_space("one")
    transport = Transport(space.repository.common_dir, os.environ, 60)
    hub_remote = make_remote(hub)
    return list(
        diagnose_ref_layouts(
            hub_remote, probe_ref_prefixes(transport, space.objects, hub_remote, os.urandom)
        )
    )


def test_host_that_accepts_all_refs(world: World) -> None:
    hub = create_bare_repo(world.directory / "hub.git")
    (diagnosis,) = diagnose_hub(world, hub)
    assert diagnosis.severity == "ok"
    assert world.git(hub, "for-each-ref") == "", "a probe was left"


@pytest.mark.parametrize(
    ("pattern", "prefix"),
    [("refs/waggle/*", LOG_REF_PREFIXES[1]), ("refs/heads/*", LOG_REF_PREFIXES[0])],
)
def test_host_that_accepts_one_layout(world: World, pattern: str, prefix: str) -> None:
    hub = create_bare_repo(world.directory / "hub.git", hook=REFUSE.format(pattern=pattern))
    (diagnosis,) = diagnose_hub(world, hub)
    assert prefix in diagnosis.what
    assert diagnosis.severity == ("ok" if prefix == LOG_REF_PREFIXES[0] else "error")
    assert world.git(hub, "for-each-ref") == "", "a probe was left"


def test_host_that_accepts_no_refs(world: World) -> None:
    hub = create_bare_repo(world.directory / "hub.git", hook="echo 'access denied' >&2; exit 1")
    (diagnosis,) = diagnose_hub(world, hub)
    assert diagnosis.severity == "error"
    assert "denied" in diagnosis.what


def test_leftover_probe_branch_is_reported_if_deletion_is_denied(world: World) -> None:
    hub = create_bare_repo(world.directory / "hub.git")
    world.git(hub, "config", "receive.denyDeletes", "true")
    layout, leftover = diagnose_hub(world, hub)
    assert (layout.severity, leftover.severity) == ("ok", "warning")
    leftover_ref = world.git(hub, "for-each-ref", "--format=%(refname)")
    assert leftover_ref.startswith("refs/heads/waggle/probe-")
    assert leftover_ref in leftover.what


def test_host_that_accepts_refs_but_hides_them(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("waggle.base.git.transport.HOST_LAG_S", 0)
    hub = create_bare_repo(world.directory / "hub.git")
    world.git(hub, "config", "uploadpack.hideRefs", "refs/waggle")
    (diagnosis,) = diagnose_hub(world, hub)
    assert diagnosis.severity == "error"
    assert LOG_REF_PREFIXES[1] in diagnosis.next_step
    assert world.git(hub, "for-each-ref") == "", "a probe was left"
