"""No backend lets a run read the secrets in ignored `.env` files and keys, by any route."""

from __future__ import annotations

import pytest
from msgspec import structs
from tests.support.sandbox.backends import Subject, subject

from waggle.isolation.sandbox import mounts, run_copies
from waggle.isolation.worktree import capture, run_dirs

__all__ = ["subject"]

SECRET = "quince4420larkspur"  # noqa: S105
ENV = f"PORT=3000\nAPI_KEY={SECRET}\nOTHER_KEY=granted\n"
KEY = f"-----BEGIN PRIVATE KEY-----\n{SECRET}\n"
ENV_FILES = (".env", "api/.env.local", "local/prod.env", ".envrc", ".dev.vars", "local/values")
KEY_FILES = ("tls.pem", "local/deep/deploy", "local/deploy.priv")
SANDBOXES = pytest.mark.parametrize(
    "subject", ["bubblewrap", "seatbelt", "container"], indirect=True
)
BUBBLEWRAP = pytest.mark.parametrize("subject", ["bubblewrap"], indirect=True)


@pytest.fixture(autouse=True)
def plant_secrets(subject: Subject) -> None:
    host = subject.host
    host.commit({".gitignore": "/build\n.env*\n.dev.vars\n/local\n*.pem\n", "api/a.txt": ""})
    host.write(dict.fromkeys((".env", "api/.env.local", "local/prod.env", "local/values"), ENV))
    host.write(dict.fromkeys(KEY_FILES, KEY))
    host.write({"vault": ENV}, host.home)
    (host.repo_root / ".envrc").symlink_to(host.home / "vault")
    (host.repo_root / ".dev.vars").symlink_to("local/values")
    select_again(subject)


def select_again(subject: Subject) -> None:
    """Replace the sandbox, which has listed the user's ignored files."""
    subject.sandbox = Subject(subject.host, subject.sandbox.name).sandbox


def assert_masked(subject: Subject, name: str = "one") -> None:
    root, files = subject.host.repo_root, " ".join((*ENV_FILES, *KEY_FILES))
    for network in (True, False):
        output = subject.run(f"cat {files}", name, network=network).stdout
        assert output.count("PORT=3000\nAPI_KEY=") == len(ENV_FILES)
        assert SECRET not in output
    assert not subject.run(f"ls {' '.join(KEY_FILES)}", name).stdout
    if subject.capabilities.hides_waggle_files:
        script = f"cd {root} && cat {files} {subject.host.home}/vault"
        assert SECRET not in subject.run(script, name).stdout
    assert {(root / path).read_text() for path in ENV_FILES} == {ENV}


@SANDBOXES
def test_files_are_masked_and_never_captured(subject: Subject) -> None:
    assert_masked(subject)
    assert subject.run("echo '!*' > .gitignore; git add -A; git commit -qm all").returncode == 0
    assert subject.list_changes() == [".gitignore"]


@pytest.mark.parametrize("subject", ["bubblewrap", "container", "none"], indirect=True)
@pytest.mark.parametrize("ignored", ["", "!*"])
def test_no_ignored_file_of_the_user_is_captured(subject: Subject, ignored: str) -> None:
    host = subject.host
    host.write(dict.fromkeys(("local/a.json", "local/deep/gone", "build/lib/b.o", ".env.db"), "x"))
    select_again(subject)
    script = f"echo '{ignored}' > .gitignore; echo new | tee local/deep/new >> local/a.json"
    assert subject.run(script).returncode == 0
    (host.repo_root / "local/deep/gone").unlink()
    for _ in range(2):  # a checkpoint, and then the candidate
        assert subject.list_changes() == [".gitignore", "local/deep/new"]


@SANDBOXES
def test_grant_of_a_path_does_not_reveal_the_originals(subject: Subject) -> None:
    root = subject.host.repo_root
    subject.grant(readable=(str(subject.host.home), str(root / ".env"), str(root / "local")))
    script = f"cat .env; cd {root}; cat .env local/prod.env local/deep/deploy ../../vault"
    output = subject.run(script).stdout
    assert output.startswith("PORT=3000")
    assert SECRET not in output or not subject.capabilities.hides_waggle_files


@BUBBLEWRAP
def test_mounted_directories_and_layered_runs(
    subject: Subject, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(mounts, "COPIED_FILES_MAX", 0)
    host = subject.host
    other = host.home / "work" / "other"
    host.git("worktree", "add", "-q", str(other))
    host.write({"config/.env": ENV, "config/id_rsa": KEY}, other)
    (host.repo_root / "config").symlink_to(other / "config")
    select_again(subject)
    sandbox = subject.sandbox
    assert_masked(subject)
    lower, upper = (str(host.runs_dir / "race" / name) for name in ("lower", "upper"))
    shared = run_dirs.create_worktree(subject.repository, lower, host.base, plain=True)
    sandbox.provision_worktree(shared)
    tree = run_dirs.create_worktree(subject.repository, upper, host.base, plain=True, lower=shared)
    sandbox.provision_layered(tree, shared)
    script = f"cat .env local/prod.env config/.env config/id_rsa local/deep/* {other}/config/id_rsa"
    output = subject.run_in(tree, script).stdout
    assert (output.count("PORT=3000"), SECRET in output) == (3, False)


@pytest.mark.parametrize("subject", ["container"], indirect=True)
def test_spare_copy_is_masked_again(subject: Subject, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(run_copies, "LARGE_COPY_ENTRIES_MIN", 1)
    for name in ("first", "second"):
        directory = str(subject.host.runs_dir / name)
        tree = run_dirs.create_worktree(
            subject.repository, directory, subject.host.base, plain=True
        )
        subject.sandbox.provision_worktree(tree)
        output = subject.run_in(tree, "cat local/prod.env local/deep/deploy").stdout
        assert (output.count("PORT=3000"), SECRET in output) == (1, False)
        subject.sandbox.finish_test_run(tree)


@BUBBLEWRAP
@pytest.mark.parametrize("files_max", [0, 100], ids=["mounted", "copied"])
def test_runs_get_what_the_setup_made_of_the_masks(
    subject: Subject, monkeypatch: pytest.MonkeyPatch, files_max: int
) -> None:
    monkeypatch.setattr(mounts, "COPIED_FILES_MAX", files_max)
    subject.run("echo SET=up | tee -a .env >> local/prod.env", "setup")
    tree = run_dirs.create_worktree(
        subject.repository, str(subject.host.runs_dir / "race" / "one"), subject.host.base
    )
    subject.sandbox.provision_worktree(tree, subject.check_out("setup"))
    assert_masked(subject)
    assert subject.run("cat .env local/prod.env").stdout.count("SET=up") == 2


@BUBBLEWRAP
def test_grants_reach_new_runs_and_environments_only(subject: Subject) -> None:
    tree, key = subject.check_out(), subject.sandbox.env_key
    subject.grant(variables=("OTHER_KEY",), readable=(str(subject.host.repo_root / "tls.pem"),))
    assert subject.sandbox.env_key != key
    with pytest.raises(mounts.SandboxChangedError):
        subject.sandbox.provision_worktree(tree)
    env, _, granted_key = subject.run("cat .env tls.pem", "two").stdout.partition("=granted\n")
    assert (SECRET in env, granted_key) == (False, KEY)


@BUBBLEWRAP
def test_run_from_before_masking_is_not_resumed_in_place(subject: Subject) -> None:
    tree = subject.check_out()
    mounts.write_provisions(tree, structs.replace(mounts.read_provisions(tree), masks_key=()))
    with pytest.raises(mounts.SandboxChangedError):
        subject.sandbox.provision_worktree(tree)


@BUBBLEWRAP
def test_commit_keeps_its_own_files_and_cannot_redirect_a_mask(subject: Subject) -> None:
    host = subject.host
    blob = host.git("rev-parse", "HEAD:a.txt")
    host.write({"link": str(host.repo_root / "local")}, host.home)
    link = host.git("hash-object", "-w", str(host.home / "link"))
    host.git("update-index", "--add", "--cacheinfo", f"100644,{blob},.env")
    host.git("update-index", "--add", "--cacheinfo", f"120000,{link},local")
    host.base = host.git("commit-tree", "-m", "candidate", host.git("write-tree"))
    host.git("reset", "-q")
    assert subject.run("cat .env").stdout == "one\n"
    assert (host.repo_root / "local/prod.env").read_text() == ENV
    assert subject.list_changes() == []


@BUBBLEWRAP
def test_submodule_keeps_its_committed_files(subject: Subject) -> None:
    host, library = subject.host, subject.host.home / "library"
    host.write({"test.key": "fixture\n", ".gitignore": ".env\n"}, library)
    for args in (("init", "-q"), ("add", "-A"), ("commit", "-qm", "start")):
        host.git(*args, cwd=library)
    host.git("-c", "protocol.file.allow=always", "submodule", "add", "-q", str(library), "lib")
    host.commit({"lib/.env": ENV})
    select_again(subject)
    output = subject.run("cat lib/test.key lib/.env").stdout
    assert (output.startswith("fixture\nPORT=3000"), SECRET in output) == (True, False)
    assert capture.find_changed_submodules(subject.repository, subject.check_out()) == []


@BUBBLEWRAP
def test_file_that_a_command_line_names_is_not_copied_in(subject: Subject) -> None:
    tree, key = subject.check_out(), subject.host.repo_root / "tls.pem"
    subject.sandbox.wrap_command(
        tree, ["true"], subject.host.env, network=True, exposed_paths=[str(key)]
    )
    assert subject.run("cat tls.pem").returncode


@pytest.mark.parametrize("subject", ["none"], indirect=True)
def test_disabled_sandbox_masks_nothing(subject: Subject) -> None:
    assert subject.run("cat .env tls.pem").stdout == ENV + KEY
