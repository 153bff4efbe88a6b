"""Logs that a reader must reject, each with the reason."""

from __future__ import annotations

from collections.abc import Callable

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from tests.conftest import Forger

from waggle.base.utils.clock import ENTRY_BYTES_MAX, SEGMENT_BYTES_MAX
from waggle.core.state.tasks import TaskAdd

OTHER_KEY = Ed25519PrivateKey.from_private_bytes(b"\11" * 32)
ENVELOPE = b'"by":{"name":"eve"},"kind":"task.add","title":"x"'


def make_raw_line(forger: Forger, inner: bytes = ENVELOPE, tail: bytes = b"}") -> bytes:
    forger.at += 1
    return b'{"at":%d,' % forger.at + inner + tail


def forge_with_lines(*make: Callable[[Forger], bytes]) -> Callable[[Forger], str]:
    """Return a builder for a segment that is valid except for its lines."""
    return lambda forger: forger.write_segment([line(forger) for line in make])


def make_valid_line(forger: Forger) -> bytes:
    return forger.make_line()


def forge_with_wrong_key(forger: Forger) -> str:
    return forger.write_segment(forger.make_lines(2), key=OTHER_KEY)


def forge_unsigned(forger: Forger) -> str:
    commit = forger.objects.read_bytes(forger.write_segment(forger.make_lines(1))).decode()
    start, end = commit.index("gpgsig"), commit.index("-----END SSH SIGNATURE-----")
    rest = commit[end + len("-----END SSH SIGNATURE-----\n") :]
    return forger.objects.write_commit((commit[:start] + rest).encode())


def forge_edited_message(forger: Forger) -> str:
    commit = forger.objects.read_bytes(forger.write_segment(forger.make_lines(2)))
    return forger.objects.write_commit(commit.replace(b"last: 2", b"last: 1"))


def forge_swapped_tree(forger: Forger) -> str:
    commit = forger.objects.read_bytes(forger.write_segment(forger.make_lines(1)))
    tree = forger.objects.write_tree(
        {"entries.jsonl": forger.make_line(TaskAdd(title="other")) + b"\n"}
    )
    return forger.objects.write_commit(b"tree " + tree.encode() + commit[45:])


def forge_ordinary_commit(forger: Forger) -> str:
    tree = forger.objects.write_tree({"README": b"hello\n"})
    author = b"A <a@b> 1 +0000"
    return forger.objects.write_commit(
        b"tree %b\nauthor %b\ncommitter %b\n\nhello\n" % (tree.encode(), author, author)
    )


def forge_truncated(forger: Forger) -> str:
    lines = forger.make_lines(2)
    return forger.write_segment(lines, blob=lines[0] + b"\n" + lines[1])


def forge_oversized(forger: Forger) -> str:
    lines = [
        forger.make_line(TaskAdd(title="x", prompt="y" * 32_000))
        for _ in range(SEGMENT_BYTES_MAX // 32_000 + 1)
    ]
    return forger.write_segment(lines)


def forge_entries_as_directory(forger: Forger) -> str:
    lines = forger.make_lines(1)
    commit = forger.objects.read_bytes(
        forger.write_segment(lines, blob=b"", files={"entries.jsonl/x": b"y"})
    )
    return forger.objects.write_commit(commit)


def forge_with_gap(forger: Forger) -> str:
    lines = forger.make_lines(4)
    first = forger.write_segment(lines[:2])
    before = forger.compute_ids(lines[:3])[-1]
    return forger.write_segment(lines[3:], first=4, before=before, parents=(first,))


def forge_replayed(forger: Forger) -> str:
    lines = forger.make_lines(2)
    return forger.write_segment(lines, parents=(forger.write_segment(lines),), first=3)


def forge_without_start(forger: Forger) -> str:
    lines = forger.make_lines(4)
    return forger.write_segment(lines[2:], first=3, before=forger.compute_ids(lines[:2])[-1])


def forge_with_missing_parent(forger: Forger) -> str:
    lines = forger.make_lines(2)
    before = forger.compute_ids(lines[:1])[-1]
    return forger.write_segment(lines[1:], first=2, before=before, parents=("de" * 20,))


INVALID_LOGS: dict[str, tuple[Callable[[Forger], str], str]] = {
    "signed by another key": (forge_with_wrong_key, "by another device"),
    "not signed": (forge_unsigned, "not signed"),
    "edited after signing": (forge_edited_message, "does not match the content"),
    "tree swapped after signing": (forge_swapped_tree, "does not match the content"),
    "not a segment": (forge_ordinary_commit, "not a log segment"),
    "another space": (
        lambda f: f.write_segment(f.make_lines(1), overrides={"space": "other"}),
        "another log",
    ),
    "another replica": (
        lambda f: f.write_segment(f.make_lines(1), overrides={"replica": "ab" * 16}),
        "another device",
    ),
    "wrong hash": (
        lambda f: f.write_segment(f.make_lines(2), overrides={"hash": "ab" * 32}),
        "the hash that it states",
    ),
    "first too high": (
        lambda f: f.write_segment(f.make_lines(2), overrides={"first": 2}),
        "ends at entry 0",
    ),
    "last too high": (
        lambda f: f.write_segment(f.make_lines(2), overrides={"last": 3}),
        "different number",
    ),
    "last too low": (
        lambda f: f.write_segment(f.make_lines(2), overrides={"last": 1}),
        "different number",
    ),
    "last before first": (
        lambda f: f.write_segment(f.make_lines(2), overrides={"last": 0}),
        "out of order",
    ),
    "first is 0": (
        lambda f: f.write_segment(f.make_lines(2), overrides={"first": 0}),
        "out of order",
    ),
    "reordered": (lambda f: f.write_segment(f.make_lines(3)[::-1]), "timestamp"),
    "repeated": (lambda f: f.write_segment(f.make_lines(1) * 2), "timestamp"),
    "a gap": (forge_with_gap, "out of order|ends at entry 2"),
    "the same segment twice": (forge_replayed, "the hash that it states|timestamp"),
    "without its beginning": (forge_without_start, "ends at entry 0"),
    "missing parent segment": (forge_with_missing_parent, "missing"),
    "no final newline": (forge_truncated, "truncated"),
    "no lines at all": (lambda f: f.write_segment(f.make_lines(1), blob=b""), "truncated"),
    "an empty line": (
        lambda f: f.write_segment(f.make_lines(2), blob=b"\n\n"),
        "not a valid entry",
    ),
    "CRLF": (
        forge_with_lines(make_valid_line, lambda f: make_raw_line(f, tail=b"}\r")),
        "canonical",
    ),
    "not UTF-8": (forge_with_lines(lambda f: make_raw_line(f, ENVELOPE + b',"z":"\xff"')), "utf-8"),
    "NaN": (forge_with_lines(lambda f: make_raw_line(f, ENVELOPE + b',"z":NaN')), "malformed"),
    "a float for a clock": (
        forge_with_lines(lambda f: make_raw_line(f).replace(b',"by"', b'.0,"by"')),
        "not a valid entry",
    ),
    "two clocks": (
        forge_with_lines(lambda f: make_raw_line(f, b'"at":1,' + ENVELOPE)),
        "canonical",
    ),
    "deep nesting": (
        forge_with_lines(
            lambda f: make_raw_line(f, ENVELOPE + b',"z":' + b"[" * 5000 + b"]" * 5000)
        ),
        "is nested",
    ),
    "a huge line": (
        forge_with_lines(
            lambda f: make_raw_line(f, ENVELOPE + b',"z":"' + b"x" * ENTRY_BYTES_MAX + b'"')
        ),
        "exceeds the entry size limit",
    ),
    "too many bytes": (forge_oversized, "limit"),
    "a directory for entries": (forge_entries_as_directory, "missing"),
}


def make_two_histories(forger: Forger, shared: int = 2) -> tuple[str, str]:
    """Return the tips of two validly signed chains that agree on `shared` entries."""
    lines = forger.make_lines(shared)
    before = forger.compute_ids(lines)[-1]
    root = forger.write_segment(lines)
    ends = []
    for title in ("left", "right"):
        line = forger.make_line(TaskAdd(title=title))
        ends.append(forger.write_segment([line], first=shared + 1, before=before, parents=(root,)))
    return ends[0], ends[1]
