"""Real installers and compilers in the sandbox, and who is blamed when a setup fails."""

from __future__ import annotations

import asyncio
import json
import re
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest
from tests.support.testrunner.setup_project import Project
from tests.support.testrunner.side_commits import commit_aside
from tests.support.testrunner.toolchains import HOME, require_program

from waggle.testrunner.runs import runner
from waggle.testrunner.setup.environments import EnvironmentCache, SetupError

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the sandbox needs Linux")
NODE_PROGRAMS = Path(__file__).parent / "runners" / "node" / "node_modules" / ".bin"


@pytest.fixture
def project(tmp_path: Path) -> Project:
    return Project(tmp_path)


def run_as_user(project: Project, command: str) -> None:
    host = project.host
    subprocess.run(["sh", "-ec", command], cwd=host.repo_root, env=host.env, check=True)


def read_times(directory: Path) -> dict[Path, int]:
    return {path: path.lstat().st_mtime_ns for path in directory.rglob("*")}


def add_node_package(project: Project, name: str) -> None:
    """Write the archive of a package, and a manifest and lock file that require only it."""
    host = project.host
    manifest = json.dumps({"name": name, "version": "1.0.0"})
    host.write({"package.json": manifest, "index.js": f"console.log('{name}')"}, project.shared)
    with tarfile.open(host.repo_root / f"{name}.tgz", "w:gz") as archive:
        archive.add(project.shared, "package")
    host.write({"package.json": json.dumps({"dependencies": {name: f"file:{name}.tgz"}})})
    run_as_user(project, f"pnpm install --lockfile-only --store-dir {host.directory}/other-store")


@pytest.mark.parametrize("has_store", [True, False])
def test_pnpm_installs_a_new_package_without_changing_the_users_store(
    project: Project, *, has_store: bool
) -> None:
    require_program("npm")
    host, pnpm_home = project.host, project.host.home / ".local/share/pnpm"
    host.env.pop("CI", None)  # with it, pnpm refuses to write a lock file
    host.env |= {
        "PATH": f"{NODE_PROGRAMS.resolve()}:{host.env['PATH']}",
        "PNPM_HOME": str(pnpm_home),
        "npm_config_update_notifier": "false",
        "npm_config_fetch_retries": "0",
    }
    pnpm_home.mkdir(parents=True)
    add_node_package(project, "old")
    host.commit({".gitignore": "node_modules\n"})
    if has_store:
        run_as_user(project, "pnpm install --frozen-lockfile")
    add_node_package(project, "new")
    candidate = commit_aside(host, {})
    before = read_times(pnpm_home)
    assert project.run(project.open_cache(None), candidate, "node -r new -e 0") == "new"
    assert read_times(pnpm_home) == before


# --- who is blamed -------------------------------------------------------------------------------


def catch_setup_error(cache: EnvironmentCache, target: str, commit: str) -> SetupError:
    cache.target = target
    with pytest.raises(SetupError) as caught:
        asyncio.run(cache.prepare(commit))
    return caught.value


@pytest.mark.parametrize(
    ("script", "has_blocker"),
    [("echo no such package", False), ("echo EROFS", True), ("echo ECONNREFUSED", True)],
)
def test_a_candidate_cannot_pass_its_failure_off_as_the_machines(
    project: Project, script: str, *, has_blocker: bool
) -> None:
    target = project.host.commit({"install.sh": "true\n"})
    candidate = commit_aside(project.host, {"install.sh": f"{script}; exit 1\n"})
    error = catch_setup_error(project.open_cache("sh install.sh"), target, candidate)
    assert (error.is_machine_fault, error.blocker is not None) == (False, has_blocker)


def test_a_setup_that_no_longer_works_on_the_target_is_the_machines_fault(project: Project) -> None:
    candidate = commit_aside(project.host, {"deps.txt": "new\n"})
    cache = project.open_cache("no-such-installer deps.txt")
    assert catch_setup_error(cache, project.base, candidate).is_machine_fault


def test_an_outage_is_the_machines_fault_although_the_targets_packages_are_cached(
    project: Project,
) -> None:
    project.host.write({".npm/old": ""}, project.host.home)
    target = project.host.commit(
        {"install.sh": "test -e $HOME/.npm/$(cat deps.txt) || { echo ECONNREFUSED; exit 1; }\n"}
    )
    candidate = commit_aside(project.host, {"deps.txt": "new\n"})
    cache = project.open_cache("sh install.sh")
    assert asyncio.run(cache.prepare(target)).prepared
    assert catch_setup_error(cache, target, candidate).is_machine_fault


def test_a_missing_installer_is_named(project: Project, monkeypatch: pytest.MonkeyPatch) -> None:
    candidate = commit_aside(project.host, {"go.mod": "module a\nrequire example.org/b v1.0.0\n"})
    cache = project.open_cache(None)
    monkeypatch.setattr(shutil, "which", lambda *_args, **_options: None)
    assert not cache.is_installer_missing(project.base)
    assert cache.is_installer_missing(candidate)
    assert "needs `go` on PATH" in cache.describe_missing_setup(candidate)


# --- compiled dependencies -----------------------------------------------------------------------


def run_test_command(project: Project, cache: EnvironmentCache, commit: str, command: str) -> str:
    """Return the output of a test run, which is the baseline if `commit` is the project's base."""
    prepare = cache.prepare_baseline if commit == project.base else cache.prepare
    plan = runner.TestPlan(base=commit, commit=commit, tests=(command,), timeout_s=300)
    directory, logs = str(project.host.runs_dir / "test"), str(project.host.directory / "run")
    (test_run,) = asyncio.run(runner.run_tests(asyncio.run(prepare(commit)), plan, directory, logs))
    return Path(test_run.log).read_text()


@pytest.mark.parametrize("location", ["absent", "present", "moved"])
def test_only_the_baseline_writes_to_the_compiler_cache(project: Project, location: str) -> None:
    host, directory = project.host, project.host.home / ".cache/go-build"
    if location == "moved":
        directory = host.directory / "moved"
        host.env["GOCACHE"] = str(directory)
    if location == "present":
        directory.mkdir(parents=True)
    candidate, cache = commit_aside(host, {"a.txt": "two\n"}), project.open_cache(None)
    append = f"mkdir -p {directory} && cd {directory} && cat $OLDPWD/a.txt >> entry && cat entry"
    outputs = [
        run_test_command(project, cache, commit, append).split()
        for commit in (project.base, candidate, candidate)
    ]
    assert outputs == [["one"], ["one", "two"], ["one", "two"]]
    assert not (directory / "entry").exists()


def test_cargo_reuses_downloaded_crates_but_never_the_projects_own(project: Project) -> None:
    require_program("cargo")
    host, manifest = project.host, '[package]\nname = "{}"\nversion = "1.0.0"\nedition = "2021"\n'
    host.env.setdefault("RUSTUP_HOME", f"{HOME}/.rustup")
    host.write({"Cargo.toml": manifest.format("dep"), "src/lib.rs": ""}, project.shared)
    for arguments in (("init", "-q"), ("add", "-A"), ("commit", "-qm", "dep")):
        host.git(*arguments, cwd=project.shared)
    dependency = f'[dependencies]\ndep = {{ git = "file://{project.shared}" }}\n'
    program = 'fn main() {{ println!("prints {}"); }}'
    files = {"Cargo.toml": manifest.format("app") + dependency, ".gitignore": "target\nbuild\n"}
    candidate = host.commit({**files, "src/main.rs": program.format("candidate")})
    project.base = commit_aside(host, {"src/main.rs": program.format("base")})
    # With build output in the user's checkout, a candidate gets the times of the user's files.
    host.write({"build/output": ""})
    cache, command = project.open_cache("cargo fetch"), "cargo run --offline"
    assert "Compiling dep" in run_test_command(project, cache, project.base, command)
    output = run_test_command(project, cache, candidate, command)
    assert "Compiling dep" not in output
    assert "prints candidate" in output


def test_cargo_compiles_vendored_and_path_crates_only_if_an_input_changed(project: Project) -> None:
    require_program("cargo")
    host, manifest = project.host, '[package]\nname = "{}"\nversion = "1.0.0"\nedition = "2021"\n'
    host.env.setdefault("RUSTUP_HOME", f"{HOME}/.rustup")
    one, two = "pub const N: u8 = 1;", "pub const N: u8 = 2;"
    host.write({"Cargo.toml": manifest.format("far"), "src/lib.rs": one}, project.shared)
    project.base = host.commit(
        {
            ".gitignore": "target\n",
            ".cargo/config.toml": 'source.crates-io.replace-with="v"\nsource.v.directory="vendor"',
            "Cargo.toml": manifest.format("app")
            + f'[dependencies]\nouter = "1"\nnear.path = "my lib"\nfar.path = "{project.shared}"',
            "src/main.rs": 'fn main() { println!("={}{}{}", outer::N, near::N, far::N); }',
            "vendor/outer/Cargo.toml": manifest.format("outer") + '[dependencies]\ninner = "1"',
            "vendor/outer/.cargo-checksum.json": '{"files": {}}',
            "vendor/outer/build.rs": 'fn main() { println!("cargo:rerun-if-changed=build.rs"); }',
            "vendor/outer/src/lib.rs": "pub const N: u8 = inner::N;",
            "vendor/inner/Cargo.toml": manifest.format("inner"),
            "vendor/inner/.cargo-checksum.json": '{"files": {}}',
            "vendor/inner/src/lib.rs": one,
            "my lib/Cargo.toml": manifest.format("near"),
            "my lib/src/lib.rs": 'include!("../../shared.rs");\n#[test]\nfn gets_canaries() {}',
            "shared.rs": one,
        }
    )
    cache = project.open_cache(None)
    paths = ("src/new.rs", "vendor/inner/src/lib.rs", "schema.sql", "shared.rs")
    commits = {path: commit_aside(host, {path: two}) for path in paths}

    def run(commit: str) -> str:
        output = run_test_command(project, cache, commit, "cargo run --offline")
        return " ".join([*sorted(re.findall(r"Compiling (\w+)", output)), output.split()[-1]])

    assert run(project.base) == "app far inner near outer =111"
    assert run(commits["src/new.rs"]) == "app =111"
    assert run(commits["vendor/inner/src/lib.rs"]) == "app inner outer =211"
    assert run(commits["schema.sql"]) == "app far near =111"
    host.write({"src/lib.rs": two}, project.shared)
    assert run(commits["shared.rs"]) == "app far near =122"
