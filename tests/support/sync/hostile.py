"""What an attacker pushes to a remote, and a user who syncs with that remote anyway.

The attacker writes directly into the bare repository, so neither waggle nor git's push checks
filter what others fetch. It has its own valid key.
"""

from __future__ import annotations

import hashlib
import os
import zlib
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from msgspec import Struct
from tests.conftest import START_MS, Forger, World, git
from tests.support.logstore.forged_logs import (
    ENVELOPE,
    INVALID_LOGS,
    forge_with_lines,
    make_raw_line,
)
from tests.support.race.workspace import CommandOutcome
from tests.support.sync.remotes import make_remote, sync

from waggle.base.git.commit_objects import encode_commit
from waggle.base.git.libgit2 import Objects
from waggle.base.git.repo import Repo
from waggle.base.git.subprocess_git import EMPTY_TREE
from waggle.base.utils.clock import SEGMENT_ENTRIES_MAX, make_timestamp
from waggle.core.log.format.segment import (
    SegmentStatement,
    add_commit_signature,
    format_commit_identity,
    format_segment_message,
)
from waggle.core.log.format.sshsig import sign_message
from waggle.core.log.space import LocalSpace
from waggle.interfaces.cli.main import main

OTHER_SEED = b"\5" * 32
"""The seed of the attacker's second replica."""
ESCAPE = "\x1b[31mred\x1b]0;owned\x07\x9b2J\r\nfake: line"
YEAR_2100 = make_timestamp(4_102_444_800_000)
BOMB_BYTES = 100 * 1024 * 1024


class Attack(Struct, frozen=True):
    """A segment that must be rejected, part of the reason, and the entries accepted before it."""

    make: Callable[[Forger], str]
    reason: str
    accepted_count: int = 0


def forge_swapped_segments(forger: Forger) -> str:
    """Forge two valid segments in the wrong order, with a third on top."""
    lines = forger.make_lines(6)
    ids = forger.compute_ids(lines)
    late = forger.write_segment(lines[2:4], first=3, before=ids[1])
    early = forger.write_segment(lines[:2], parents=(late,))
    return forger.write_segment(lines[4:], first=5, before=ids[3], parents=(early,))


def forge_wrong_hash(forger: Forger) -> str:
    lines = forger.make_lines(3)
    wrong = {"hash": forger.compute_ids(lines[::-1])[-1]}
    return forger.write_segment(lines, overrides=wrong)


def forge_stalled_clock(forger: Forger) -> str:
    lines = forger.make_lines(2)
    forger.at -= 1
    return forger.write_segment([*lines, forger.make_line(at=forger.at)])


def forge_backward_clock_in_second_segment(forger: Forger) -> str:
    lines = forger.make_lines(2)
    late = forger.make_line(at=forger.at - 1)
    before, parents = forger.compute_ids(lines)[-1], (forger.write_segment(lines),)
    return forger.write_segment([late], first=3, before=before, parents=parents)


def forge_too_many_entries(forger: Forger) -> str:
    return forger.write_segment(forger.make_lines(SEGMENT_ENTRIES_MAX + 1))


def forge_truncated_commit(forger: Forger) -> str:
    return forger.objects.write_commit(
        forger.objects.read_bytes(forger.write_segment(forger.make_lines(1)))[:-40]
    )


def forge_truncated_entries(forger: Forger) -> str:
    lines = forger.make_lines(2)
    blob = b"".join(line + b"\n" for line in lines)
    return forger.write_segment(lines, blob=blob[:-10])


def forge_other_space_segment(forger: Forger) -> str:
    """Forge a valid segment of the attacker's log in another space."""
    other_forger = Forger(forger.objects, space="other")
    return other_forger.write_segment(other_forger.make_lines(2))


def forge_other_replica_segment(forger: Forger) -> str:
    other = Forger(forger.objects, OTHER_SEED)
    return other.write_segment(other.make_lines(2))


def forge_resigned_segment(forger: Forger) -> str:
    """Forge another replica's segment, signed with this key but with the other's statement."""
    other = Forger(forger.objects, OTHER_SEED)
    return other.write_segment(other.make_lines(2), key=forger.key)


def forge_copied_lines(forger: Forger) -> str:
    """Forge another replica's lines under this name and key, with their original hashes."""
    other = Forger(forger.objects, OTHER_SEED)
    lines = other.make_lines(2)
    return forger.write_segment(lines, overrides={"hash": other.compute_ids(lines)[-1]})


def forge_large_commit(forger: Forger) -> str:
    commit = forger.objects.read_bytes(forger.write_segment(forger.make_lines(1)))
    head, _, text = commit.partition(b"\n\n")
    return forger.objects.write_commit(head + b"\nx " + b"y" * (4 << 20) + b"\n\n" + text)


def forge_large_tree(forger: Forger) -> str:
    """Forge a segment whose tree has 100,000 files next to the entries."""
    blob = bytes.fromhex(forger.objects.write_blob(b""))
    rows = [b"100644 a%06d\0%b" % (number, blob) for number in range(100_000)]
    return forge_with_tree_rows(forger, rows)


def make_extra_entry_attack(
    mode: bytes, name: bytes, target: bytes = b""
) -> Callable[[Forger], str]:
    """Return a forger of segments with an extra tree entry, which is `target` or else a file."""
    return lambda forger: forge_with_tree_rows(
        forger,
        [
            mode
            + b" "
            + name
            + b"\0"
            + (target or bytes.fromhex(forger.objects.write_blob(b"evil\n")))
        ],
    )


def forge_compression_bomb(forger: Forger) -> str:
    """Forge 100 MB of entries that compress to a few KB."""
    return forge_with_entries_blob(forger, write_zeros_blob(forger.objects))


def forge_with_entries_blob(forger: Forger, blob: str) -> str:
    """Forge a segment whose entries are an arbitrary blob."""
    tree = forger.objects.write_object("tree", b"100644 entries.jsonl\0" + bytes.fromhex(blob))
    return forge_with_root_tree(forger, tree)


def forge_with_tree_rows(forger: Forger, rows: list[bytes]) -> str:
    """Forge a valid segment with extra `rows` before `entries.jsonl` in its tree."""
    line = forger.make_line()
    entries = b"100644 entries.jsonl\0" + bytes.fromhex(forger.objects.write_blob(line + b"\n"))
    return forge_with_root_tree(
        forger, forger.objects.write_object("tree", b"".join([*rows, entries])), line
    )


def forge_with_root_tree(forger: Forger, tree: str, line: bytes | None = None) -> str:
    """Forge a signed segment with an arbitrary tree."""
    statement = forger.make_statement([line or forger.make_line()])
    author = format_commit_identity(forger.replica, START_MS // 1000)
    unsigned = encode_commit(
        tree=tree, parents=(), author=author, text=format_segment_message(statement, ["task.add"])
    )
    return forger.objects.write_commit(
        add_commit_signature(unsigned, sign_message(forger.key, unsigned))
    )


def write_zeros_blob(objects: Repo, size: int = BOMB_BYTES) -> str:
    """Write a huge blob of zeros in chunks, and return its id."""
    head = b"blob %d\0" % size
    digest, deflate = hashlib.sha1(head, usedforsecurity=False), zlib.compressobj(9)
    packed = [deflate.compress(head)]
    chunk = bytes(1024 * 1024)
    for _ in range(size // len(chunk)):
        digest.update(chunk)
        packed.append(deflate.compress(chunk))
    oid = digest.hexdigest()
    assert isinstance(objects, Objects)
    path = Path(objects.common_dir, "objects", oid[:2], oid[2:])
    path.parent.mkdir(exist_ok=True)
    path.write_bytes(b"".join([*packed, deflate.flush()]))
    return oid


def create_junk_chain(hub: Path, forger: Forger, count: int) -> str:
    """Create a chain of well-formed but unsigned segments, and return its tip."""
    rows = []
    for seq in range(1, count + 1):
        statement = SegmentStatement(
            space="main", replica=forger.replica, first=seq, last=seq, hash=f"{seq:064x}"
        )
        text = format_segment_message(statement, ["task.add"])
        rows.append(
            f"commit refs/junk/chain\ncommitter A <a@b> 1 +0000\ndata {len(text)}\n{text}\n"
        )
    git(hub, "fast-import", "--quiet", data="".join(rows).encode())
    return git(hub, "rev-parse", "refs/junk/chain")


def create_junk_refs(hub: Path, forger: Forger, count: int) -> None:
    """Create refs that point to no segment, half of them named like replicas."""
    oid = INVALID_LOGS["not a segment"][0](forger)
    names = [f"{number:032x}" if number % 2 else f"junk-{number}" for number in range(count)]
    rows = "".join(f"create refs/waggle/main/{name} {oid}\n" for name in names)
    git(hub, "update-ref", "--stdin", data=rows.encode())
    git(hub, "pack-refs", "--all")


def make_extra_field_attack(text: bytes) -> Callable[[Forger], str]:
    """Return a forger of segments with one valid line and one with an extra field."""
    return forge_with_lines(
        lambda forger: forger.make_line(), lambda forger: make_raw_line(forger, ENVELOPE + text)
    )


CAUGHT_BY_GIT = {"missing parent segment", "a directory for entries"}
"""The attacks that git itself refuses to accept or to send."""
ATTACKS: dict[str, Attack] = {
    **{
        name: Attack(make, why, {"a gap": 2, "the same segment twice": 2}.get(name, 0))
        for name, (make, why) in INVALID_LOGS.items()
        if name not in CAUGHT_BY_GIT
    },
    "another replica's segment": Attack(
        forge_other_replica_segment, "for another log or by another device"
    ),
    "another replica's segment, signed again": Attack(
        forge_resigned_segment, "another log or by another device"
    ),
    "another's lines, signed again": Attack(forge_copied_lines, "the hash that it states"),
    "replayed from another space": Attack(forge_other_space_segment, "another log"),
    "two segments swapped": Attack(forge_swapped_segments, "ends at entry 2", 2),
    "hash of other lines": Attack(forge_wrong_hash, "the hash that it states"),
    "clock does not advance": Attack(forge_stalled_clock, "timestamp"),
    "clock goes back in the second segment": Attack(
        forge_backward_clock_in_second_segment, "timestamp", 2
    ),
    "too many entries": Attack(forge_too_many_entries, "is empty or has more than"),
    "commit cut short": Attack(forge_truncated_commit, "signature|not a log segment|is malformed"),
    "entries cut short": Attack(forge_truncated_entries, "truncated"),
    "commit of 4 MB": Attack(forge_large_commit, "bytes; the limit is"),
    "tree of 3 MB": Attack(forge_large_tree, "bytes; the limit is"),
    "entries of 100 MB of zeros": Attack(forge_compression_bomb, "bytes; the limit is"),
    "not JSON": Attack(make_extra_field_attack(b',"z":{'), "malformed|truncated"),
    "a lone surrogate": Attack(make_extra_field_attack(b',"z":"\xed\xa0\x80"'), "utf-8"),
    "a huge clock": Attack(
        forge_with_lines(lambda _: b'{"at":%d,' % 10**30 + ENVELOPE + b"}"), "not a valid entry"
    ),
    "a clock below zero": Attack(
        forge_with_lines(lambda _: b'{"at":-1,' + ENVELOPE + b"}"), "not a valid entry"
    ),
    "nested a little too deep": Attack(
        make_extra_field_attack(b',"z":' + b"[" * 33 + b"]" * 33), "is nested"
    ),
    "no kind": Attack(
        forge_with_lines(lambda f: make_raw_line(f, b'"by":{"name":"eve"},"kind":"x"')),
        "not a kind",
    ),
}
"""Segments that are rejected. Each arrives as the newest segment of the attacker's log."""


REFUSED_BY_GIT: dict[str, Callable[[Forger], str]] = {
    "a parent directory": make_extra_entry_attack(b"100644", b".."),
    "this directory": make_extra_entry_attack(b"100644", b"."),
    "a path that leads out": make_extra_entry_attack(b"100644", b"../x"),
    "an absolute path": make_extra_entry_attack(b"100644", b"/etc/x"),
    "a hook": make_extra_entry_attack(b"100644", b".git/hooks/post-checkout"),
    "a git directory": make_extra_entry_attack(b"40000", b".git", bytes.fromhex(EMPTY_TREE)),
    "a git directory in disguise": make_extra_entry_attack(
        b"40000", b".GIT", bytes.fromhex(EMPTY_TREE)
    ),
    "no name": make_extra_entry_attack(b"100644", b""),
    "no object": make_extra_entry_attack(b"100644", b"a", bytes(20)),
    "a name twice": make_extra_entry_attack(b"100644", b"entries.jsonl"),
    "a directory for entries": make_extra_entry_attack(
        b"40000", b"entries.jsonl", bytes.fromhex(EMPTY_TREE)
    ),
}
"""Segments with valid entries, whose trees would harm anyone who checked them out."""
UNUSUAL_SEGMENTS: dict[str, Callable[[Forger], str]] = {
    "a link": make_extra_entry_attack(b"120000", b"content"),
    "another repository": make_extra_entry_attack(b"160000", b"content", b"\1" * 20),
    "an unknown mode": make_extra_entry_attack(b"100777", b"a"),
    "a program": make_extra_entry_attack(b"100755", b"content"),
    "a long name": make_extra_entry_attack(b"100644", b"a" * 4000),
    "a name of control characters": make_extra_entry_attack(b"100644", b"\1\x1b[2J\n\xff"),
}
"""Segments with valid entries and extra tree entries that waggle never writes."""
PLAIN_FILE_SEGMENTS = {"a name of control characters"}
"""Those of them that both git and live sync treat as a plain file."""


class User:
    """A user's clone with a store. Commands run in this process, through the CLI's entry point."""

    def __init__(
        self, directory: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
    ) -> None:
        self.directory = directory
        self._monkeypatch = monkeypatch
        self._capfd = capfd

    def waggle(self, *args: str) -> CommandOutcome:
        """Run a command and return its status and output."""
        with self._monkeypatch.context() as patch:
            patch.chdir(self.directory)
            patch.setenv("WAGGLE_AGENT", "tester")
            self._capfd.readouterr()
            status = main(list(args))
        captured = self._capfd.readouterr()
        return CommandOutcome(status, captured.out, captured.err)

    def json(self, *args: str, status: int = 0) -> dict[str, Any]:
        """Run a command, assert its exit status, and return its JSON output."""
        result = self.waggle(*args, "--json")
        assert result.status == status, result
        return result.object

    def sync(self, *remotes: str, status: int = 0) -> dict[str, Any]:
        """Sync and return the report for the first remote."""
        (space,) = self.json("sync", *remotes, status=status)["spaces"]
        report: dict[str, Any] = space["report"]["remotes"][0]
        assert report["trouble"] is None, report
        return report

    def list_titles(self) -> list[str]:
        """Return the sorted titles of the tasks in the view."""
        return sorted(task["title"] for task in self.json("tasks")["tasks"])

    def list_logged_replicas(self) -> set[str]:
        """Return the replicas whose entries `waggle log` shows."""
        return {entry["replica"] for entry in self.json("log", "--limit", "0")["entries"]}

    def git(self, *args: str) -> str:
        """Run git."""
        return git(self.directory, *args)

    def read_refs(self, prefix: str) -> dict[str, str]:
        """Return the commit of each ref under `prefix`."""
        rows = self.git("for-each-ref", "--format=%(refname) %(objectname)", prefix)
        return dict(row.split(" ") for row in rows.splitlines())


class Scene:
    """A remote that anyone can push to, an honest writer, an attacker and a user who syncs."""

    def __init__(self, world: World, user: User, hub: Path) -> None:
        self.world = world
        self.user = user
        self.hub = hub
        self.honest: LocalSpace = world.open_space("honest")
        self.objects = Objects(str(hub))

    def create_forger(self, seed: bytes = b"\7" * 32) -> Forger:
        """Return an attacker on the remote, with its own valid key."""
        return Forger(self.objects, seed)

    def push_honest_task(self, title: str) -> None:
        """Have the honest writer add a task and push it to the remote."""
        self.world.add_task(self.honest, title)
        (report,) = sync(self.honest, make_remote(self.hub)).remotes
        assert report.trouble is None, report
        assert self.honest.replica in report.pushed

    def force_ref(self, ref: str, oid: str) -> None:
        """Point a ref of the remote at an object, bypassing git's checks."""
        path = os.path.join(self.hub, *ref.split("/"))
        os.makedirs(os.path.dirname(path), exist_ok=True)
        Path(path).write_text(f"{oid}\n")
