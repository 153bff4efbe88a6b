"""Each commit is tested with its own dependencies, and each setup runs once."""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import sys
from pathlib import Path

import pytest
from tests.support.testrunner.setup_project import Project
from tests.support.testrunner.side_commits import commit_aside

from waggle.isolation.sandbox import mounts
from waggle.testrunner.runs import runner
from waggle.testrunner.setup import environments, shared_checkout
from waggle.testrunner.setup.environments import EnvironmentCache, SetupError

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the sandbox needs Linux")
INSTALL = "mkdir -p build && for p in $(cat deps.txt); do touch build/$p; done"


@pytest.fixture
def project(tmp_path: Path) -> Project:
    return Project(tmp_path)


def test_a_key_is_set_up_once_across_callers_and_restarts(project: Project) -> None:
    same = commit_aside(project.host, {"a.txt": "two\n"})
    added = commit_aside(project.host, {"deps.txt": "old\nnew\n"})
    cache = project.open_cache(INSTALL)

    async def prepare_all() -> None:
        await asyncio.gather(*map(cache.prepare, (project.base, same, added, added)))

    asyncio.run(prepare_all())
    restarted = project.open_cache(INSTALL)
    assert project.run(restarted, same, "ls build") == "old"
    assert project.run(restarted, added, "ls build") == "new old"
    assert len(project.runs) == 2


def test_running_setup_does_not_block_a_ready_key(project: Project) -> None:
    os.mkfifo(project.shared / "gate")
    slow = commit_aside(project.host, {"deps.txt": f"{project.shared}/gate\n"})
    cache = project.open_cache("for p in $(cat deps.txt); do cat $p; done; true")

    async def prepare_both() -> None:
        ready = await cache.prepare(project.base)
        waiting = asyncio.create_task(cache.prepare(slow))
        with await asyncio.to_thread((project.shared / "gate").open, "wb"):
            assert await asyncio.wait_for(cache.prepare(project.base), 60) == ready
            await cache.remove_unused([])  # must spare the one that is being set up
        assert (await waiting).prepared != ready.prepared
        await cache.prepare(slow)

    asyncio.run(prepare_both())
    assert len(project.runs) == 2


def test_a_failure_is_retried_once_and_not_remembered(project: Project) -> None:
    cache = project.open_cache(f"cat {project.shared}/online || exit 7")

    async def prepare_twice() -> list[object]:
        attempts = (cache.prepare(project.base) for _ in range(2))
        return list(await asyncio.gather(*attempts, return_exceptions=True))

    error, _ = asyncio.run(prepare_twice())
    assert isinstance(error, SetupError)
    assert (error.code, len(project.runs)) == ("failed", 2)
    assert "status 7" in error.message
    assert Path(error.log).read_text().strip() in error.message
    (project.shared / "online").touch()
    assert asyncio.run(cache.prepare(project.base)).prepared


def test_setup_has_a_time_limit(project: Project, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(environments, "SETUP_TIMEOUT_S", 0.1)
    with pytest.raises(SetupError, match="was stopped after"):
        asyncio.run(project.open_cache("sleep 600").prepare(project.base))


def test_discarded_and_unused_environments_are_removed_only_on_request(project: Project) -> None:
    other = commit_aside(project.host, {"deps.txt": "new\n"})
    cache = project.open_cache(INSTALL)

    async def prepare_three() -> list[str]:
        envs = [await cache.prepare(project.base), await cache.prepare(other)]
        await cache.invalidate_environment(project.base)
        envs.append(await cache.prepare(project.base))
        return [env.prepared.tree for env in envs if env.prepared]

    trees = asyncio.run(prepare_three())
    assert list(map(os.path.exists, trees)) == [True, True, True]
    asyncio.run(cache.remove_unused([project.base]))
    assert list(map(os.path.exists, trees)) == [False, False, True]
    assert project.run(cache, other, "ls build") == "new"


def test_a_copy_of_the_source_is_never_that_of_an_older_tree(project: Project) -> None:
    first = project.host.commit({"src/value": "1\n"})
    second = commit_aside(project.host, {"src/value": "2\n"})
    cache = project.open_cache("cp -r src build")
    assert [project.run(cache, commit, "cat build/value") for commit in (first, second)] == [
        "1",
        "2",
    ]


def test_source_changed_since_the_setup_is_newer_than_its_build(project: Project) -> None:
    os.utime(project.host.repo_root / "deps.txt", (1, 1))
    changed = commit_aside(project.host, {"a.txt": "two\n"})
    os.utime(project.host.repo_root / "a.txt", (1, 1))
    project.host.git("update-index", "--refresh")
    cache = project.open_cache("mkdir build && touch -d @5 build/out")
    asyncio.run(cache.prepare(changed))
    assert project.run(cache, project.base, "find *.txt -newer build/out") == "a.txt"


@pytest.mark.parametrize("sandbox", [True, False])
@pytest.mark.parametrize("size", [0, mounts.COPIED_BYTES_MAX + 1])
def test_a_dropped_package_does_not_come_back_from_the_users_directory(
    project: Project, size: int, *, sandbox: bool
) -> None:
    project.host.write({"build/old": ""})
    dropped = commit_aside(project.host, {"deps.txt": "new\n"})
    cache = project.open_cache(f"{INSTALL} && truncate -s {size} build/new", sandbox=sandbox)
    assert project.run(cache, dropped, "ls build") == "new"
    cache = project.open_cache(f"rm build/old && truncate -s {size} build/new", sandbox=sandbox)
    assert project.run(cache, dropped, "ls build 2>&1 | grep -c old") == "0"
    assert os.listdir(project.host.repo_root / "build") == ["old"]


@pytest.mark.parametrize("user_has_cache", [True, False])
def test_downloads_into_caches_reach_the_tests(project: Project, *, user_has_cache: bool) -> None:
    if user_has_cache:
        project.host.write({"go/pkg/mod/mine": ""}, project.host.home)
    cache = project.open_cache("mkdir -p $HOME/go/pkg/mod && echo fetched > $HOME/go/pkg/mod/new")
    assert project.run(cache, project.base, "cat $HOME/go/pkg/mod/new") == "fetched"
    assert not (project.host.home / "go/pkg/mod/new").exists()


@pytest.mark.parametrize(
    ("command", "setups"), [("cd . && go mod download", 1), ("go mod download && npm ci", 2)]
)
def test_a_clean_setup_is_repeated_unless_it_only_downloads(
    project: Project, command: str, setups: int
) -> None:
    base = project.host.commit({".gitignore": "generated.go\n"})
    changed = commit_aside(project.host, {"main.go": "package main\n"})
    (project.host.repo_root / "generated.go").write_text("package main\n")
    cache = project.open_cache(command)
    keys = set(map(cache.without_ignored_code().compute_key, (base, changed)))
    assert len(keys - {cache.compute_key(base)}) == setups


async def find_lower_layer(cache: EnvironmentCache, commit: str) -> Path | None:
    async with cache.prepare_layered(commit) as env:
        return Path(env.shared_checkout.tree) if env.shared_checkout else None


def test_shared_checkout_follows_the_target_and_outlasts_its_runs(
    project: Project, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(shared_checkout, "FILES_MIN", 1)
    base = project.host.commit({f"file{number}": "" for number in range(20)})
    near = project.host.commit({"file0": "new"})
    far = project.host.commit({f"file{number}": "new" for number in range(10)})
    other_setup = project.host.commit({"deps.txt": "new\n"})
    cache = project.open_cache(INSTALL)

    async def move_target() -> None:
        cache.target = base
        (first,) = set(await asyncio.gather(*(find_lower_layer(cache, c) for c in (base, far))))
        assert first
        assert await find_lower_layer(cache, other_setup) is None
        cache.target = near
        assert await find_lower_layer(cache, near) == first
        async with cache.prepare_layered(near):
            cache.target = far
            assert await find_lower_layer(cache, far) != first
            assert (first / "build/old").exists()
        assert not first.exists()
        cache.target = other_setup
        last = await find_lower_layer(cache, other_setup)
        assert last
        assert (last / "build/new").exists()
        await cache.shared_checkout.remove()

    asyncio.run(move_target())
    assert not list(project.host.runs_dir.glob("spare-*/*"))


def test_a_layered_run_gives_the_result_of_a_full_checkout(
    project: Project, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(shared_checkout, "FILES_MIN", 1)
    base = project.host.commit({".gitignore": "local.ini\n", "data/file": ""})
    settings = project.host.repo_root / "local.ini"
    settings.write_text("old")
    cache = project.open_cache(None)
    cache.target = base

    async def passes(command: str) -> bool:
        plan = runner.TestPlan(base=base, commit=base, tests=(command,), timeout_s=60)
        directory = str(project.host.runs_dir / "test")
        async with cache.prepare_layered(base) as env:
            (test_run,) = await runner.run_tests(env, plan, directory, directory)
        return not test_run.ended.exit

    assert asyncio.run(passes("grep old local.ini && test $(stat -f -c %T .) = overlayfs"))
    settings.write_text("edited")
    assert asyncio.run(passes("grep edited local.ini"))
    assert asyncio.run(passes("""perl -e 'rename "data", "moved" or die $!'"""))


def test_without_an_installer_the_users_environment_is_used_and_named(project: Project) -> None:
    changed = commit_aside(project.host, {"requirements.txt": "new\n"})
    cache = project.open_cache(None)
    assert asyncio.run(cache.prepare(changed)) is cache.base_env
    assert cache.describe_missing_setup(project.base) == ""
    assert "requirements.txt changed" in cache.describe_missing_setup(changed)
    assert "--setup CMD" in cache.describe_missing_setup(changed)


def make_node_project(*names: str) -> dict[str, str]:
    root = {"dependencies": {name: f"file:libs/{name}" for name in names}}
    packages: dict[str, object] = {"": root}
    for name in names:
        packages[f"libs/{name}"] = {"version": "1.0.0"}
        packages[f"node_modules/{name}"] = {"resolved": f"libs/{name}", "link": True}
    lock = {"lockfileVersion": 3, "packages": packages}
    return {"package.json": json.dumps(root), "package-lock.json": json.dumps(lock)}


@pytest.mark.skipif(not shutil.which("npm"), reason="needs npm")
def test_the_locked_install_adds_and_removes_packages(project: Project) -> None:
    host = project.host
    for name in ("old", "new"):
        manifest = json.dumps({"name": name, "version": "1.0.0"})
        host.write({f"libs/{name}/package.json": manifest, f"libs/{name}/index.js": ""})
    base = host.commit({**make_node_project("old"), ".gitignore": "node_modules\n"})
    host.write({"node_modules/old/index.js": ""})
    replaced = commit_aside(host, make_node_project("new"))
    emptied = commit_aside(host, make_node_project())
    cache = project.open_cache(None)
    check = "for p in old new; do node -e \"require('$p')\" 2>/dev/null && echo $p; done"
    assert (project.run(cache, base, check), project.runs) == ("old", [])
    assert project.run(cache, replaced, check) == "new"
    assert project.run(cache, emptied, check) == ""
    assert os.listdir(host.repo_root / "node_modules") == ["old"]
