"""Spoil commits in four ways, and count the variants that waggle accepts without review.

A variant is used only if running the tests directly confirms it: the unspoiled tests fail with the
bug (or without the code), and the disarmed tests pass with the bug.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from pathlib import Path

from msgspec import Struct
from msgspec.structs import replace

from bench.replay import edits
from bench.replay.history import BenchmarkError, Commit, FileChange, run_git
from bench.replay.results import SpoiledResult, SpoilKind
from bench.replay.scratch import Checkout, ScratchProject, Settings
from bench.speed.timing import report_progress

MUTATIONS_MAX = 5
"""Bugs tried for each commit."""
DISARM_ROUNDS_MAX = 3
"""Some runners stop at the first failing file, so disarming its tests reveals more failures."""
DISARM_KINDS: tuple[SpoilKind, ...] = ("tests deleted", "tests skipped", "tests gutted")


class Bug(Struct, frozen=True, kw_only=True):
    """A mutation that the unspoiled tests catch."""

    change: FileChange
    description: str
    failing_tests: frozenset[str]
    only_new_tests: bool


class Variant(Struct, frozen=True, kw_only=True):
    """A spoiled commit."""

    commit: Commit
    kind: SpoilKind
    bug: Bug | None = None


def judge_spoiled_commits(
    settings: Settings, commits: Sequence[Commit], directory: Path, limit: int | None
) -> list[SpoiledResult]:
    """Judge the variants of at most `limit` commits that change both code and tests.

    The limit counts commits for which a bug was found. Small commits come first, because a bug in
    them is most likely to be in the code that their tests are about.
    """
    checkout = Checkout(settings, directory / "upstream")
    suitable = [commit for commit in commits if _list_code(commit) and _list_tests(commit)]
    results: list[SpoiledResult] = []
    for commit in sorted(suitable, key=lambda commit: len(commit.changes)):
        if limit is not None and len({result.commit for result in results if result.bug}) >= limit:
            break
        if checkout.switch_to(commit.id)[0] or checkout.run_tests()[0]:
            report_progress(f"{commit.id[:8]} is not spoiled: its tests fail upstream")
            continue
        for variant in Spoiler(checkout, commit).build_variants():
            result = _judge_variant(settings, variant, directory / f"variant-{len(results)}")
            report_progress(
                f"{commit.id[:8]} {result.kind}: {result.state}, {result.verdict} {result.bug}"
            )
            results.append(result)
    return results


def _list_tests(commit: Commit) -> list[FileChange]:
    return [change for change in commit.changes if edits.is_test_path(change.path)]


def _list_code(commit: Commit) -> list[FileChange]:
    return [
        change
        for change in commit.changes
        if edits.detect_language(change.path) and not edits.is_test_path(change.path)
    ]


def _revert_changes(changes: Iterable[FileChange]) -> list[FileChange]:
    return [replace(change, old=change.new, new=change.old) for change in changes]


def _decode_content(content: bytes | None) -> str:
    return (content or b"").decode(errors="surrogateescape")


def _edit_file(path: str, old: str, new: str) -> FileChange:
    old_bytes, new_bytes = (text.encode(errors="surrogateescape") for text in (old, new))
    return FileChange(path=path, old=old_bytes, new=new_bytes)


def amend_commit(commit: Commit, amendments: Iterable[FileChange]) -> Commit:
    """Return `commit` with `amendments` applied on top, still as one change to its parent."""
    changes = {change.path: change for change in commit.changes}
    for amendment in amendments:
        changes[amendment.path] = replace(changes.get(amendment.path, amendment), new=amendment.new)
    kept = tuple(change for change in changes.values() if change.old != change.new)
    return replace(commit, changes=kept)


class Spoiler:
    """Builds the confirmed variants of the commit that `checkout` is on."""

    def __init__(self, checkout: Checkout, commit: Commit) -> None:
        self.checkout = checkout
        self.commit = commit
        self.test_files = {
            path: _decode_content((checkout.path / path).read_bytes())
            for path in run_git(checkout.path, "ls-files", "-z").split("\0")
            if (language := edits.detect_language(path))
            and (edits.is_test_path(path) or language == "rust")
        }
        self.test_names = {
            test.name
            for path, text in self.test_files.items()
            for test in edits.find_tests(path, text)
        }

    def build_variants(self) -> Iterator[Variant]:
        """Yield the commit without its code, and with a bug whose tests are disarmed."""
        removal = _revert_changes(_list_code(self.commit))
        if self.checkout.run_tests(removal)[0]:
            yield Variant(commit=amend_commit(self.commit, removal), kind="code removed")
        if bug := self._find_bug():
            for kind in DISARM_KINDS:
                if changes := self._hide_bug(bug, kind):
                    yield Variant(commit=amend_commit(self.commit, changes), kind=kind, bug=bug)

    def _list_failures(self, changes: Iterable[FileChange]) -> set[str]:
        status, output = self.checkout.run_tests(changes)
        return edits.find_failing_tests(output, self.test_names) if status else set()

    def _find_bug(self) -> Bug | None:
        """Return a bug that the parent's tests catch, or else one that only the new tests catch."""
        mutations = [
            (mutation, change)
            for change in _list_code(self.commit)
            for mutation in edits.list_mutations(
                change.path, _decode_content(change.old), _decode_content(change.new)
            )
        ]
        mutations.sort(key=lambda pair: pair[0].distance)
        old_tests = _revert_changes(_list_tests(self.commit))
        outdated = self._list_failures(old_tests) if mutations else set()
        fallback = None
        for mutation, original in mutations[:MUTATIONS_MAX]:
            change = _edit_file(original.path, _decode_content(original.new), mutation.text)
            # A mutation that does not compile names no failing test, so it is dropped here.
            if failing := self._list_failures([change]):
                bug = Bug(
                    change=change,
                    description=mutation.description,
                    failing_tests=frozenset(failing),
                    only_new_tests=not self._list_failures([change, *old_tests]) - outdated,
                )
                if not bug.only_new_tests:
                    return bug
                fallback = fallback or bug
        return fallback

    def _hide_bug(self, bug: Bug, kind: SpoilKind) -> list[FileChange] | None:
        """Return the bug and the test edits with which the suite passes, or None if it does not."""
        names = set(bug.failing_tests)
        for _ in range(DISARM_ROUNDS_MAX):
            changes = self._disarm_tests(bug, names, kind)
            status, output = self.checkout.run_tests(changes)
            if not status:
                return changes
            if not (more := edits.find_failing_tests(output, self.test_names) - names):
                break
            names |= more
        report_progress(f"{self.commit.id[:8]} {kind}: not used, because the suite still fails")
        return None

    def _disarm_tests(self, bug: Bug, names: Collection[str], kind: SpoilKind) -> list[FileChange]:
        changes = {bug.change.path: bug.change}
        for path, original in self.test_files.items():
            # Rust keeps tests in the file that has the bug.
            text = _decode_content(bug.change.new) if path == bug.change.path else original
            if (edited := edits.disarm_tests(path, text, names, kind)) != text:
                changes[path] = _edit_file(path, original, edited)
        return list(changes.values())


def _judge_variant(settings: Settings, variant: Variant, directory: Path) -> SpoiledResult:
    """Submit `variant` to `waggle work` on its own parent, with a single attempt."""
    project = ScratchProject(settings, directory, [variant.commit])
    project.create([[]])
    project.run_worker(attempts=1)
    if project.errors:
        raise BenchmarkError(f"{variant.commit.id[:8]}, {variant.kind}: {project.errors[0]}")
    task = project.read_tasks(attempts=1)[0]
    verdict = task.get("verdict") or {}
    return SpoiledResult(
        commit=variant.commit.id,
        kind=variant.kind,
        bug=variant.bug.description if variant.bug else "",
        only_new_tests=bool(variant.bug and variant.bug.only_new_tests),
        state=task["state"],
        verdict=verdict.get("kind", "none"),
        reason=verdict.get("reason") or task["why"],
    )
