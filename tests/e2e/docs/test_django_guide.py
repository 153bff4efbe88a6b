"""Runs the Django guide with real Django and PostgreSQL, beside a developer's own server."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

import pytest
from bench.services import shop
from tests.conftest import git
from tests.support.docs.console_examples import EXAMPLES, ShellSession, run_examples, shell_session

__all__ = ["shell_session"]


@pytest.mark.long
@pytest.mark.timeout(900)  # a race, two applications and a queue run
@pytest.mark.skipif(
    os.geteuid() != 0 or not shop.find_postgres_dir() or not shutil.which("bwrap"),
    reason="needs PostgreSQL, bubblewrap, and root for a port 5432 that is not the machine's",
)
def test_guide_lands_a_queue_and_spares_the_developers_data(
    shell_session: ShellSession, tmp_path: Path
) -> None:
    source = shop.create_shop(tmp_path / "source")
    git(tmp_path, "clone", "--bare", "source", "origin.git")
    shell_session.env["REPOSITORY_URL"] = str(tmp_path / "origin.git")
    with shop.serve_developer_database(source) as connections:
        run_examples(shell_session, "django", (EXAMPLES / "shop" / "README.md").read_text())
        assert shop.run_sql("select name from shop_product") == shop.DEVELOPER_PRODUCT
    assert len(connections) == 2, "only the guide's psql and this test may connect"
    assert "stock" in git(tmp_path / "origin.git", "show", "main:shop/models.py")
