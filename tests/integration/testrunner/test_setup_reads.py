"""An install is repeated for the files that it was seen to read, and for no others."""

from __future__ import annotations

import asyncio
import os
import sys

import pytest
from tests.support.testrunner.setup_project import Project
from tests.support.testrunner.side_commits import commit_aside

from waggle.testrunner.setup import setup_reads

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the sandbox needs Linux")
INSTALLER = "#!/bin/sh\nmkdir -p node_modules && cat package.json >node_modules/list\n"
GENERATOR = "cat db/*.model >node_modules/client 2>/dev/null; true\n"
"""Stands for the install script of a dependency, which no file of the project mentions."""
HUSKY = {".husky/_/.gitignore": "*\n", ".husky/_/husky.sh": "true\n"}
BUILT = {"dist/app.js": "built\n"}


def open_clean_cache(tmp_path, ignored, generator="", command="npm ci"):
    project = Project(tmp_path)
    files = dict.fromkeys(("app.js", "page.html", "db/a.model"), "one\n")
    files |= {"package.json": "{}", ".gitignore": "node_modules\ndist\n"}
    project.base = project.host.commit(files)
    project.host.write({"node_modules/left/index.js": "", **ignored})
    project.host.git("config", "core.hooksPath", ".husky/_")
    installer = project.shared / "npm"
    installer.write_text(INSTALLER + generator)
    installer.chmod(0o755)
    project.host.env["PATH"] = f"{project.shared}:{project.host.env['PATH']}"
    cache = project.open_cache(command).without_ignored_code()
    asyncio.run(cache.prepare(project.base))
    return project, cache


def count_setups(project, cache, *changes):
    for files in changes:
        asyncio.run(cache.prepare(commit_aside(project.host, files)))
    return project.runs.count("running npm ci")


@pytest.mark.parametrize("ignored", [{}, HUSKY, BUILT], ids=["nothing", "husky", "dist"])
def test_changes_to_files_that_the_install_did_not_read_share_it(tmp_path, ignored):
    project, cache = open_clean_cache(tmp_path, ignored)
    changes = ({name: "two\n"} for name in ("app.js", "new.conf", "page.html", "db/a.model"))
    assert count_setups(project, cache, *changes) == 1
    assert cache.explain_repeated_setups(project.base) == ""
    assert count_setups(project, cache, {"package.json": '{"name": "shop"}'}) == 2


def test_code_from_a_schema_that_no_command_names_is_never_outdated(tmp_path):
    project, cache = open_clean_cache(tmp_path, BUILT, GENERATOR)
    assert count_setups(project, cache, {"app.js": "two\n"}) == 1
    assert "db/a.model" in cache.explain_repeated_setups(project.base)
    for files, client in (({"db/a.model": "two\n"}, "two"), ({"db/b.model": "b\n"}, "one b")):
        commit = commit_aside(project.host, files)
        assert project.run(cache, commit, "cat node_modules/client") == client
    assert project.run(cache, project.base, "cat node_modules/client") == "one"
    assert count_setups(project, cache) == 3


def test_the_first_file_of_a_kind_gets_a_setup_that_can_read_it(tmp_path):
    project, cache = open_clean_cache(tmp_path, {}, GENERATOR.replace("model", "query"))
    commit = commit_aside(project.host, {"db/a.query": "new\n"})
    assert project.run(cache, commit, "cat node_modules/client") == "new"


def test_a_cleanup_keeps_the_environment_and_what_it_has_read(tmp_path):
    project, cache = open_clean_cache(tmp_path, BUILT, GENERATOR)
    other = asyncio.run(cache.prepare(commit_aside(project.host, {"db/a.model": "two\n"})))
    asyncio.run(cache.remove_unused([project.base]))
    assert not os.path.exists(other.prepared.tree)
    assert count_setups(project, cache, {"app.js": "two\n"}) == 2


@pytest.mark.parametrize(("ignored", "setups"), [(HUSKY, 1), (BUILT, 2)], ids=["husky", "dist"])
def test_without_access_times_any_source_may_be_a_schema(tmp_path, monkeypatch, ignored, setups):
    monkeypatch.setattr(setup_reads, "records_reads", lambda _directory: False)
    project, cache = open_clean_cache(tmp_path, ignored)
    assert count_setups(project, cache, {"app.js": "two\n"}) == setups
    assert ("dist" in cache.explain_repeated_setups(project.base)) == (ignored is BUILT)


def test_the_step_that_makes_every_change_repeat_the_setup_is_named(tmp_path):
    project, cache = open_clean_cache(tmp_path, {}, command="npm ci && awk 1 app.js")
    assert "`awk 1 app.js`" in cache.explain_repeated_setups(project.base)
