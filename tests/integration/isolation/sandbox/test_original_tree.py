"""Without a sandbox, tests use the candidate's copy or are refused. They never use the original.

The commit under test says "copy" wherever the user's working tree says "original".
"""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.sandbox.copies import open_environment, run_tests
from tests.support.sandbox.host import Host
from tests.support.sandbox.scratch import wait_for_removers

from waggle.base.errors import WaggleError
from waggle.isolation.sandbox import landlock, relocation, run_copies
from waggle.isolation.sandbox.container import ContainerSandbox
from waggle.isolation.worktree import run_dirs

PYTHON = Path(sys.executable).resolve()
SITE_PACKAGES = f"lib/python3.{sys.version_info.minor}/site-packages"
IMPORT = "-c 'import calc'"
SOURCES = {
    "word": "WORD\n",
    "src/calc.py": "print('WORD')\n",
    "lib/index.js": "console.log('WORD')\n",
    "lib/cli": "#!/bin/sh\necho WORD\n",
}


@pytest.fixture
def host(tmp_path: Path) -> Host:
    host = Host(tmp_path, as_root=True)
    host.write({"lib/cli": ""})
    (host.repo_root / "lib/cli").chmod(0o755)
    commit_candidate(host, {".gitignore": "node_modules\nbuild\n"})
    return host


def commit_candidate(host: Host, files: dict[str, str]) -> None:
    host.commit(files | {name: text.replace("WORD", "copy") for name, text in SOURCES.items()})
    host.write({name: text.replace("WORD", "original") for name, text in SOURCES.items()})


def link(path: Path, destination: Path | str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.symlink_to(destination)


def install_for_user(host: Host) -> None:
    """Install the project as `pip install --user -e` does, for a Python that is on PATH."""
    host.env["PYTHONUSERBASE"] = str(host.home / ".local")
    host.write({"calc.pth": f"{host.repo_root}/src\n"}, host.home / ".local" / SITE_PACKAGES)
    link(host.home / "tools/python", PYTHON)
    host.env["PATH"] = f"{host.home}/tools:{host.env['PATH']}"


@pytest.mark.parametrize("start", ["{} -I", "{} -E", "env -i {}", "PYTHONPATH=docs {}"])
def test_named_virtual_environment_imports_the_copy(host: Host, start: str) -> None:
    venv = host.home / "envs/calc"
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", venv], check=True)
    host.write({"calc.pth": f"{host.repo_root}/src"}, venv / SITE_PACKAGES)
    command = f"{start.format(venv / 'bin/python')} {IMPORT}"
    commit_candidate(host, {"check.sh": command})
    assert run_tests(host, command) == run_tests(host, "sh check.sh") == "copy"


@pytest.mark.parametrize("prefix", ["", "PYTHONPATH=docs ", "export PYTHONPATH='a b'; "])
def test_user_site_imports_the_copy(host: Host, prefix: str) -> None:
    install_for_user(host)
    assert run_tests(host, f"{prefix}python {IMPORT}") == "copy"


def test_module_that_is_linked_into_site_packages_imports_the_copy(host: Host) -> None:
    install_for_user(host)
    (host.home / ".local" / SITE_PACKAGES / "calc.pth").unlink()
    link(host.home / ".local" / SITE_PACKAGES / "calc.py", host.repo_root / "src/calc.py")
    assert run_tests(host, f"python {IMPORT}") == "copy"


@pytest.mark.parametrize(
    ("command", "files"),
    [
        (f"python -B -E {IMPORT}", {}),
        (f"env -i python {IMPORT}", {}),
        ("make test", {"Makefile": "test:\n\t./t/all\n", "t/all": "PYTHONPATH=t python x.py"}),
        ("tox", {"tox.ini": "[testenv]\nsitepackages = true\nsetenv = PYTHONPATH = t\n"}),
    ],
)
def test_command_that_bypasses_the_redirection_is_refused(
    host: Host, command: str, files: dict[str, str]
) -> None:
    commit_candidate(host, {"new": "", **files})
    install_for_user(host)
    with pytest.raises(WaggleError, match=r"could test your working tree .*calc\.pth"):
        run_tests(host, command)


def test_isolated_python_is_accepted_if_nothing_leads_to_the_original(host: Host) -> None:
    assert run_tests(host, f"{PYTHON} -I -c 'print(1)'") == "1"


@pytest.mark.skipif(not shutil.which("node"), reason="needs Node.js")
def test_npm_links_lead_to_the_copy(host: Host) -> None:
    modules = host.home / "npm/lib/node_modules"
    for name in ("calc", "@scope/global"):
        link(modules / name, host.repo_root / "lib")
    link(host.home / "npm/bin/calc", "../lib/node_modules/calc/cli")
    link(host.repo_root / "node_modules/linked", "../../../npm/lib/node_modules/calc")
    host.write({"other/index.js": "console.log('other')"}, modules)
    link(host.repo_root / "node_modules/other", "../../../npm/lib/node_modules/other")
    host.env.update(NODE_PATH=str(modules), PATH=f"{host.home}/npm/bin:{host.env['PATH']}")
    script = "; ".join(
        ["calc", f"{host.home}/npm/bin/calc"]
        + [f"node -r {name} -e 0" for name in ("linked", "@scope/global", "other")]
    )
    assert run_tests(host, script).split() == [*["copy"] * 4, "other"]


def test_environment_linked_from_another_worktree_leads_to_the_copy(host: Host) -> None:
    other = host.home / "other"
    host.git("worktree", "add", "-q", "--detach", str(other))
    host.write({"word": "other", "node_modules/a/file": "mine"}, other)
    link(other / "node_modules/project", "..")
    link(other / "node_modules/b", "a")
    link(host.repo_root / "node_modules", other / "node_modules")
    assert run_tests(host, "echo x > node_modules/b/file; cat node_modules/project/word") == "copy"
    assert (other / "node_modules/a/file").read_text() == "mine"


@pytest.mark.parametrize("is_linked_worktree", [False, True])
def test_git_works_on_the_copy_of_a_submodule(host: Host, *, is_linked_worktree: bool) -> None:
    library = Host(host.directory / "library", as_root=True)
    if is_linked_worktree:
        host.git("worktree", "add", "-q", "--detach", str(host.home / "linked"))
        host.repo_root = host.home / "linked"
    host.git("-c", "protocol.file.allow=always", "submodule", "add", str(library.repo_root), "a/b")
    host.commit({})
    script = "git -C a/b commit -qm more --allow-empty; git -C a/b status -s; git status -s"
    host.env.update(GIT_AUTHOR_NAME="a", GIT_COMMITTER_NAME="a", EMAIL="a@waggle.invalid")
    assert run_tests(host, script) == "M a/b"
    assert host.git("status", "-s") == ""


def test_absolute_paths_in_the_project_lead_to_the_copy(host: Host) -> None:
    link(host.repo_root / "absolute", host.repo_root / "word")
    link(host.home / "alias", host.repo_root)
    commit_candidate(host, {"Makefile": f"test:\n\t@cat {host.repo_root}/word\n"})
    host.write({"build/CMakeCache.txt": f"SOURCE:INTERNAL={host.repo_root}\n"})
    script = "make -s; cat absolute ~/alias/word $(cut -d= -f2 build/CMakeCache.txt)/word"
    assert run_tests(host, script).split() == ["copy"] * 4


@pytest.mark.parametrize(
    ("manifest", "settings", "text"),
    [
        ("Cargo.toml", "cargo/config.toml", '[patch.crates-io]\ncalc = {{ path = "{}" }}\n'),
        ("go.mod", "go.work", "go 1.21\nuse ./work/project\n"),
    ],
)
def test_users_build_override_is_refused(
    host: Host, manifest: str, settings: str, text: str
) -> None:
    host.env.update(CARGO_HOME=f"{host.home}/cargo", GOWORK=f"{host.home}/go.work")
    host.write({settings: text.format(host.repo_root)}, host.home)
    assert run_tests(host, "cat word") == "copy"
    commit_candidate(host, {manifest: ""})
    with pytest.raises(WaggleError, match=f"{settings} refers to it"):
        run_tests(host, "cat word")


@pytest.mark.skipif(not landlock.get_abi_version(), reason="needs Landlock")
def test_route_that_nothing_redirects_is_denied(host: Host) -> None:
    host.write({"tool": f"cat {host.repo_root}/word"}, host.home)
    script = f"cat word; git show HEAD:word; sh {host.home}/tool"
    assert run_tests(host, script, open_environment(host, ContainerSandbox)).splitlines() == [
        "copy",
        "copy",
        f"cat: {host.repo_root}/word: Permission denied",
    ]


def test_edits_to_dependencies_reach_neither_a_later_run_nor_the_user(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(run_copies, "LARGE_COPY_ENTRIES_MIN", 1)
    host.write({"node_modules/a": "a\n", "node_modules/script": f"cat {host.repo_root}/word"})
    env = open_environment(host)
    script = "cd node_modules; sh script; cat [ab]; echo x | tee a b"
    for _ in range(2):
        assert run_tests(host, script, env).split() == ["copy", "a", "x"]
        (scratch,) = host.runs_dir.glob("spare-*")
        assert any((holder / "copy/b").exists() for holder in scratch.iterdir())
    assert (host.repo_root / "node_modules/a").read_text() == "a\n"


def test_resumed_run_gets_whole_copies_that_refer_to_it(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    host.write({"node_modules/script": f"{host.repo_root}/word"})
    env = open_environment(host)
    tree = run_dirs.create_worktree(env.repository, f"{host.runs_dir}/agent", host.base)

    def interrupt(*_args: object) -> None:
        raise InterruptedError

    with monkeypatch.context() as patch:
        patch.setattr(relocation, "rewrite_file", interrupt)
        with pytest.raises(InterruptedError):
            env.sandbox.provision_worktree(tree)
    open_environment(host).sandbox.provision_worktree(tree)
    assert Path(tree.tree, "node_modules/script").read_text() == f"{tree.tree}/word"


def test_agents_large_copy_is_removed_by_another_process(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(run_copies, "LARGE_COPY_ENTRIES_MIN", 1)
    host.write({"node_modules/a": "a"})
    env = open_environment(host)
    tree = run_dirs.create_worktree(env.repository, f"{host.runs_dir}/agent", host.base)
    env.sandbox.provision_worktree(tree)
    with monkeypatch.context() as patch:
        patch.setattr(run_dirs, "_force_remove", pytest.fail)
        env.sandbox.remove_run(tree)
    assert not Path(tree.run_dir).exists()


def test_race_scans_once_and_keeps_an_agents_dependencies_to_itself(host: Host) -> None:
    count = run_copies.LARGE_COPY_ENTRIES_MIN
    host.write({f"node_modules/{number}": "installed" for number in range(count)})
    host.git("checkout", "--", ".")
    agent = "a=sh -c 'echo edited > node_modules/0; echo fixed > lib/index.js'"
    test = "grep -q installed node_modules/0 && grep -q fixed lib/index.js"
    race = ["--verbose", "race", "fix", "--sandbox", "none", "--agent", agent, "--test", test]
    process = subprocess.run(
        [sys.executable, "-m", "waggle", *race],
        cwd=host.repo_root,
        env={**host.env, "WAGGLE_WORKTREES": str(host.runs_dir)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert process.returncode == 0, process.stdout
    assert process.stderr.count(f"scanned {host.repo_root}/node_modules:") == 1
    assert "reused a copy" in process.stderr
    # The agent's directory, with its copy, is not even started before the baseline has its own.
    log = process.stderr.splitlines()
    baseline_copy = next(n for n, line in enumerate(log) if "waggle.copies: scanned" in line)
    assert not any("/run-1/" in line for line in log[:baseline_copy])
    assert any("/run-1/" in line for line in log)
    assert (host.repo_root / "node_modules/0").read_text() == "installed"
    wait_for_removers(host.runs_dir)
    assert list(host.runs_dir.glob("spare-*")) == []
