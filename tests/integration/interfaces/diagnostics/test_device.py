"""`waggle doctor` gives every problem a code, a severity and a non-destructive next step."""

from __future__ import annotations

import os
import shutil
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.git.subprocess_git import Git
from waggle.base.utils.clock import DRIFT_MS_MAX, make_timestamp
from waggle.base.utils.text import format_age
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.log.storage.commit import format_log_ref
from waggle.core.state.tasks import TaskAdd
from waggle.core.votes.candidates import Candidate
from waggle.interfaces.diagnostics import machine
from waggle.interfaces.diagnostics.device import run_checks
from waggle.interfaces.diagnostics.findings import Diagnosis
from waggle.interfaces.diagnostics.machine import (
    DISK_BYTES_FULL,
    DISK_BYTES_LOW,
    diagnose_free_space,
)

if TYPE_CHECKING:
    from tests.conftest import World

ANN = Agent(name="ann")
CODES = {
    "git", "ssh-keygen", "medium", "disk", "store", "format", "config", "journal", "key", "clock",
    "log-size",
    "unsealed", "ref", "mirror", "objects", "lock", "temporary", "held", "view", "worktree",
    "filters", "shared-files",
}  # fmt: skip
HOUR_MS = 3_600_000


def run_doctor(
    world: World, target: LocalSpace | Repository, path: str | None = None
) -> list[Diagnosis]:
    """Run the doctor's checks on a store with the test's clock."""
    repository = target.repository if isinstance(target, LocalSpace) else target
    environ = dict(os.environ) if path is None else {**os.environ, "PATH": path}
    return run_checks(repository, environ, world.runtime)


def get_diagnosis(findings: list[Diagnosis], code: str) -> Diagnosis:
    items = [item for item in findings if item.code == code]
    assert len(items) == 1, findings
    return items[0]


def create_old_file(world: World, path: str | Path, age_ms: int = HOUR_MS) -> None:
    """Create a file that was last modified `get_file_age_ms` ago."""
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    Path(path).touch()
    mtime = (world.clock.now - age_ms) / 1000
    os.utime(path, (mtime, mtime))


def create_healthy_space(world: World) -> LocalSpace:
    space = world.open_space()
    world.add_task(space)
    space.commit_journal()
    space.compute_digest()
    return space


def test_healthy_store_passes_every_check(world: World) -> None:
    findings = run_doctor(world, create_healthy_space(world))
    if shutil.which("ssh-keygen") is None:
        findings = [item for item in findings if item.code != "ssh-keygen"]
    assert {item.severity for item in findings} == {"ok"}, findings
    assert {item.code for item in findings} <= CODES
    assert len(findings) >= len(CODES) - 1
    assert all(item.next_step == "" for item in findings)


def test_missing_store_is_a_warning(world: World) -> None:
    repository = world.create_repository()
    findings = get_diagnosis(run_doctor(world, repository), "store")
    assert findings.severity == "warning"
    assert "waggle init" in findings.next_step
    assert not os.path.exists(repository.store_dir)


def make_path_with_script(world: World, name: str, text: str) -> str:
    """Return a PATH that contains only the given script."""
    directory = world.directory / f"bin-{len(os.listdir(world.directory))}"
    directory.mkdir()
    if text:
        (directory / name).write_text(f"#!/bin/sh\n{text}\n", encoding="utf-8")
        (directory / name).chmod(0o700)
    return str(directory)


@pytest.mark.parametrize(
    ("version", "severity", "expected_text"),
    [("2.33.9", "error", "SSH signatures"), ("2.35.0", "warning", "flush"), ("2.36.0", "ok", "")],
)
def test_old_git_versions_are_reported(
    world: World, version: str, severity: str, expected_text: str
) -> None:
    path = make_path_with_script(world, "git", f"echo git version {version}")
    findings = get_diagnosis(run_doctor(world, world.create_repository(), path), "git")
    assert findings.severity == severity
    assert expected_text in findings.what


def test_missing_git_and_ssh_keygen_are_reported(world: World) -> None:
    findings = run_doctor(
        world, create_healthy_space(world), make_path_with_script(world, "git", "")
    )
    assert get_diagnosis(findings, "git").severity == "error"
    assert get_diagnosis(findings, "ssh-keygen").severity == "note"
    assert get_diagnosis(findings, "journal").severity == "ok"


def test_missing_filter_programs_are_reported(world: World) -> None:
    """A race that cannot check out files refers to the doctor, which must explain why."""
    space = create_healthy_space(world)
    work_tree = space.repository.work_tree
    assert work_tree is not None
    git = Git(space.repository.git_dir, work_tree)
    Path(work_tree, ".gitattributes").write_text("*.bin filter=lfs\n*.key filter=crypt\n")
    for name in ("a.bin", "b.key"):
        Path(work_tree, name).touch()
    git.run("add", ".")
    git.run("config", "filter.crypt.smudge", 'KEY=1 "no-such-crypt" smudge')
    bare = Path(work_tree, "..", "bare-path")
    bare.mkdir()
    (bare / "git").symlink_to(shutil.which("git") or "git")
    findings = [item for item in run_doctor(world, space, str(bare)) if item.code == "filters"]
    assert {(item.severity, item.what.split()[0], item.what.split()[-1]) for item in findings} == {
        ("error", "git-lfs", "a.bin"), ("error", "no-such-crypt", "b.key"),
    }  # fmt: skip


def test_unsafe_file_system_is_an_error(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    space = create_healthy_space(world)
    monkeypatch.setattr(machine, "get_filesystem_type", lambda _path: "nfs4")
    findings = get_diagnosis(run_doctor(world, space), "medium")
    assert (findings.severity, "nfs4" in findings.what) == ("error", True)


def test_sha256_repository_is_an_error(world: World) -> None:
    space = create_healthy_space(world)
    world.close()
    other = world.create_repository("sha256", "--object-format=sha256")
    shutil.copytree(space.store_dir, other.store_dir)
    findings = run_doctor(world, other)
    assert get_diagnosis(findings, "format").severity == "error"
    assert "sha256" in get_diagnosis(findings, "format").what


@pytest.mark.parametrize(
    ("free", "severities"),
    [(DISK_BYTES_LOW, []), (DISK_BYTES_LOW - 1, ["warning"]), (DISK_BYTES_FULL - 1, ["error"])],
)
def test_low_disk_space_is_reported(free: int, severities: list[str]) -> None:
    assert [item.severity for item in diagnose_free_space(free, "the disk")] == severities


def test_doctor_works_without_writable_temp_directory(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    space = create_healthy_space(world)
    monkeypatch.setattr(tempfile, "tempdir", None)
    monkeypatch.setattr(tempfile, "_candidate_tempdir_list", list)
    assert get_diagnosis(run_doctor(world, space), "disk").severity == "ok"


def test_copied_store_is_reported(world: World) -> None:
    findings = run_doctor(world, world.copy_repository(create_healthy_space(world), "copy"))
    assert get_diagnosis(findings, "copied").severity == "note"
    assert "new device" in get_diagnosis(findings, "copied").next_step


def test_missing_exposed_or_corrupt_key_is_reported(world: World) -> None:
    space = create_healthy_space(world)
    key = Path(space.store_dir) / "key"
    key.chmod(0o644)
    findings = get_diagnosis(run_doctor(world, space), "key")
    assert (findings.severity, "644" in findings.what) == ("warning", True)
    key.chmod(0o600)
    original_key = key.read_text(encoding="utf-8")
    key.write_text("{}", encoding="utf-8")
    assert get_diagnosis(run_doctor(world, space), "key").severity == "error"
    key.unlink()
    assert "missing" in get_diagnosis(run_doctor(world, space), "key").what
    key.write_text(original_key, encoding="utf-8")
    key.chmod(0o600)
    assert get_diagnosis(run_doctor(world, space), "key").severity == "ok"


def test_valid_config_is_named_because_another_file_may_be_invalid(world: World) -> None:
    diagnosis = get_diagnosis(run_doctor(world, create_healthy_space(world)), "config")
    assert diagnosis.severity == "ok"
    assert ".git/waggle/config.toml" in diagnosis.what


def test_invalid_config_is_an_error(world: World) -> None:
    space = create_healthy_space(world)
    (Path(space.store_dir) / "config.toml").write_bytes(b"operators = [")
    assert get_diagnosis(run_doctor(world, space), "config").severity == "error"


def test_corrupt_journal_is_an_error_and_left_unchanged(world: World) -> None:
    space = create_healthy_space(world)
    world.close()
    path = Path(space.journal.path)
    path.write_bytes(b"garbage" * 1000)
    findings = get_diagnosis(run_doctor(world, space.repository), "journal")
    assert findings.severity == "error"
    assert path.read_bytes() == b"garbage" * 1000


def test_uncommitted_entries_are_reported(world: World) -> None:
    space = create_healthy_space(world)
    world.add_task(space)
    world.add_task(space)
    world.clock.advance_ms(3 * HOUR_MS)
    findings = get_diagnosis(run_doctor(world, space), "unsealed")
    assert findings.severity == "note"
    assert "2 entries" in findings.what
    assert "3 hours" in findings.what


def test_unfinished_segment_is_reported(world: World) -> None:
    space = create_healthy_space(world)
    world.add_task(space)

    class Killed(Exception):  # noqa: N818
        pass

    def crash_at_phase(phase: str) -> None:
        if phase == "planned":
            raise Killed

    world.runtime.on_crash_point = crash_at_phase
    with pytest.raises(Killed):
        space.commit_journal()
    world.runtime.on_crash_point = lambda _phase: None
    assert "entries 2-2" in get_diagnosis(run_doctor(world, space), "planned").what
    space.commit_journal()
    assert get_diagnosis(run_doctor(world, space), "unsealed").severity == "ok"


def test_missing_corrupt_rewound_or_unrelated_ref_is_reported(world: World) -> None:
    space = create_healthy_space(world)
    name = format_log_ref("main", space.replica)
    path = Path(space.repository.common_dir) / name
    first = path.read_text(encoding="utf-8").strip()
    world.add_task(space)
    (second,) = space.commit_journal()
    unrelated = world.git(space.repository, "commit-tree", f"{first}^{{tree}}", "-m", "x")
    cases = {
        first: ("warning", "was rewound"),
        "garbage": ("error", "does not contain an object id"),
        unrelated: ("error", "not a commit of this log"),
    }
    for content, (severity, expected_text) in cases.items():
        path.write_text(f"{content}\n", encoding="utf-8")
        findings = get_diagnosis(run_doctor(world, space), "ref")
        assert (findings.severity, expected_text in findings.what) == (severity, True), findings
    path.unlink()
    findings = get_diagnosis(run_doctor(world, space), "ref")
    assert (findings.severity, "is missing" in findings.what) == ("error", True), findings
    path.write_text(f"{second.oid}\n", encoding="utf-8")
    assert get_diagnosis(run_doctor(world, space), "ref").severity == "ok"


def test_unverified_ref_and_fork_are_reported(world: World) -> None:
    space = create_healthy_space(world)
    forger = world.create_forger(space)
    lines = forger.make_lines(2)
    first = forger.write_segment(lines[:1])
    forger.set_ref(first)
    space.discover_logs()
    forger.set_ref(
        forger.write_segment(
            lines[1:], first=2, before=forger.compute_ids(lines)[0], parents=(first,)
        )
    )
    assert get_diagnosis(run_doctor(world, space), "ref").severity == "note"
    forger.set_ref(forger.write_segment([forger.make_line(TaskAdd(title="other"))]))
    space.discover_logs()
    assert "has forked" in get_diagnosis(run_doctor(world, space), "forked").what


def test_stale_locks_are_reported_but_not_removed(world: World) -> None:
    space = create_healthy_space(world)
    common = Path(space.repository.common_dir)
    stale_locks = [
        common / "index.lock",
        common / "packed-refs.lock",
        common / "refs/waggle/main/x.lock",
        common / "refs/heads/main.lock",
    ]
    for path in stale_locks:
        create_old_file(world, path)
    create_old_file(world, common / "refs/waggle/main/young.lock", 5000)
    findings = [item for item in run_doctor(world, space) if item.code == "lock"]
    named = {item.what.split(" is ")[0].removeprefix("git's lock file ") for item in findings}
    assert named == {str(path) for path in stale_locks}
    assert all("60 minutes" in item.what for item in findings)
    assert all(path.exists() for path in stale_locks)


def test_leftover_temporary_files_are_reported(world: World) -> None:
    space = create_healthy_space(world)
    objects = Path(space.repository.common_dir) / "objects"
    create_old_file(world, objects / "ab/tmp_obj_123456")
    create_old_file(world, objects / "pack/tmp_pack_123456")
    findings = get_diagnosis(run_doctor(world, space), "temporary")
    assert (findings.severity, "2 temporary files" in findings.what) == ("note", True)


@pytest.mark.parametrize("object_suffix", ["", "^{tree}", ":entries.jsonl"])
def test_missing_segment_objects_are_an_error(world: World, object_suffix: str) -> None:
    space = create_healthy_space(world)
    tip = space.objects.refs.get(format_log_ref("main", space.replica))
    oid = world.git(space.repository, "rev-parse", f"{tip}{object_suffix}")
    os.remove(f"{space.repository.common_dir}/objects/{oid[:2]}/{oid[2:]}")
    findings = get_diagnosis(run_doctor(world, space), "objects")
    assert (findings.severity, "this device" in findings.what) == ("error", True)


def test_clock_skew_is_reported(world: World) -> None:
    space = create_healthy_space(world)
    world.clock.advance_ms(-60_000)
    assert get_diagnosis(run_doctor(world, space), "clock").severity == "note"
    world.clock.advance_ms(-DRIFT_MS_MAX)
    findings = get_diagnosis(run_doctor(world, space), "clock")
    assert (findings.severity, "in the future" in findings.what) == ("warning", True)
    world.clock.now = world.START_MS
    forger = world.create_forger(space)
    forger.set_ref(forger.write_segment([forger.make_line(at=make_timestamp(world.START_MS * 2))]))
    space.discover_logs()
    findings = get_diagnosis(run_doctor(world, space), "future")
    assert "all other devices" in findings.next_step


def test_quarantined_entry_is_reported_without_its_secret(world: World) -> None:
    space = create_healthy_space(world)
    secret = "ghp" + "_" + "a1B2c3D4e5F6g7H8i9J0k1L2m3N4o5P6q7R8"
    with pytest.raises(WaggleError):
        space.append(Draft(body=TaskAdd(title="x", prompt=secret)), ANN)
    findings = get_diagnosis(run_doctor(world, space), "held")
    assert (findings.severity, "prompt:1" in findings.what) == ("warning", True)
    assert secret not in repr(findings)


def test_stale_or_corrupt_view_is_only_a_note(world: World) -> None:
    space = create_healthy_space(world)
    world.add_task(space)
    space.commit_journal()
    findings = get_diagnosis(run_doctor(world, space), "view")
    assert (findings.severity, "1 of this device's 2" in findings.what) == ("note", True)
    world.close()
    Path(space.view.path).write_bytes(b"garbage" * 1000)
    findings = get_diagnosis(run_doctor(world, space), "view")
    assert (findings.severity, "cannot be read" in findings.what) == ("note", True)
    assert "No action is needed" in findings.next_step


def test_worktree_with_missing_directory_is_reported(world: World) -> None:
    space = create_healthy_space(world)
    world.git(space.repository, "commit", "-q", "--allow-empty", "-m", "x")
    tree = world.directory / "race one"
    world.git(space.repository, "worktree", "add", "-q", "--detach", str(tree))
    assert get_diagnosis(run_doctor(world, space), "worktree").severity == "ok"
    shutil.rmtree(tree)
    findings = get_diagnosis(run_doctor(world, space), "worktree")
    assert (findings.severity, str(tree) in findings.what) == ("note", True)


def test_store_in_bare_repository_is_healthy(world: World) -> None:
    from waggle.core.log.store_creation import initialize_store

    bare = world.create_repository("bare", "--bare")
    initialize_store(bare, world.runtime)
    findings = run_doctor(world, bare)
    assert {item.severity for item in findings} <= {"ok", "note"}, findings


def test_doctor_changes_nothing(world: World) -> None:
    space = create_healthy_space(world)
    candidate = Candidate(task="ab" * 32, result="ab" * 16, text="x")
    space.append(Draft(body=candidate), ANN)
    before = (space.objects.refs.list_refs("refs/"), space.journal.read_entries("main", 0))
    run_doctor(world, space)
    assert (space.objects.refs.list_refs("refs/"), space.journal.read_entries("main", 0)) == before


def test_durations_are_formatted_in_readable_units() -> None:
    formatted = [format_age(ms) for ms in (999, 119_000, 120_000, 7_200_000, 172_800_000)]
    assert formatted == ["0 seconds", "119 seconds", "2 minutes", "2 hours", "2 days"]


def test_damaged_settings_of_the_queue_are_an_error(world: World) -> None:
    space = world.open_space()
    Path(space.store_dir, "work.json").write_text("")
    diagnosis = get_diagnosis(run_doctor(world, space), "config")
    assert diagnosis.severity == "error"
    assert "work.json" in diagnosis.what
