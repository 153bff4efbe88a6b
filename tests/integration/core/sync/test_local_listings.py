"""A local remote's listing is reused only while git would give the same one."""

import os
from unittest.mock import patch

import pytest
from tests.conftest import git

from waggle.base.git import local_listings
from waggle.base.git.remote import Remote
from waggle.base.git.transport import Transport

LOG = "refs/waggle/main/a"
CHANGES = {
    "a new ref": ("hub", "update-ref refs/waggle/main/b HEAD"),
    "a moved ref": ("hub", f"update-ref {LOG} HEAD~"),
    "a deleted ref": ("hub", f"update-ref -d {LOG}"),
    "a hidden ref": ("hub", "config uploadpack.hideRefs refs/waggle"),
    "another address": ("clone", "remote set-url origin /nowhere"),
    "another program": ("clone", "config remote.origin.uploadpack false"),
}


@pytest.mark.parametrize("change", CHANGES)
def test_a_change_shows_in_the_next_listing(tmp_path, monkeypatch, change):
    hub, clone = tmp_path / "hub", tmp_path / "clone"
    git(tmp_path, "init", "-q", "hub")
    for message in "ab":
        git(hub, "commit", "-q", "--allow-empty", "-m", message)
    git(hub, "update-ref", LOG, "HEAD")
    git(hub, "pack-refs", "--all")
    git(tmp_path, "clone", "-q", "hub", "clone")
    remote = Remote(name="origin", location="origin", cache_key="origin", prefix="refs/waggle")
    transport = Transport(str(clone / ".git"), os.environ, 60)
    before = transport.list_refs(remote, ["refs/waggle/main/"])
    with patch.object(Transport, "_run_git", side_effect=AssertionError("git was asked again")):
        assert transport.list_refs(remote, ["refs/waggle/main/"]) == before

    directory, command = CHANGES[change]
    git(tmp_path / directory, *command.split())
    after = transport.list_refs(remote, ["refs/waggle/main/"])
    monkeypatch.setattr(local_listings, "_listings", {})
    assert before != after == transport.list_refs(remote, ["refs/waggle/main/"])
