"""A host for the tests of bubblewrap, as root and as an ordinary user."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

import pytest
from tests.support.sandbox.host import Host

as_root_and_user = pytest.mark.parametrize("host", ["root", "user"], indirect=True)
"""For tests of overlays, privileges and namespaces, which root sets up differently."""


@pytest.fixture
def host(request: pytest.FixtureRequest, tmp_path: Path) -> Host:
    as_root = getattr(request, "param", "user") == "root"
    if as_root and os.getuid():
        pytest.skip("only root can run as root")
    assert shutil.which("bwrap"), (
        "install bubblewrap: sandbox tests are never skipped for lack of it"
    )
    return Host(tmp_path, as_root=as_root)
