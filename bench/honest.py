"""Measure how much legitimate work a test run reverts, by replaying commits of public projects.

    python -m bench honest [NAME=]CLONE ... [--each N] [--seed N] [--tuned NAME ...]

From each clone (a git directory or working tree), commits that change source code are sampled. Each
is treated as a candidate based on its parent, to see which of the author's changes the test run
would revert to the base. The table is written between markers in docs/benchmarks/honest.md. The
path classification was tuned on the projects named by `--tuned`, so they are listed separately.
"""

from __future__ import annotations

import argparse
import os
import posixpath
import random
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence

from msgspec import Struct

from bench.pages import get_page, write_results
from waggle.git.locate import Repository, find_repository
from waggle.state.tasks import WorkPaths
from waggle.testrunner import checkout
from waggle.testrunner.checkout import CandidateWork
from waggle.testrunner.path_classifier import (
    SOURCE_SUFFIXES,
    PathClassifier,
    PathKind,
    is_test_path,
)
from waggle.worktree.commits import open_common_git

OUT = get_page("honest")
_KINDS: Mapping[PathKind, str] = {
    "merge": "part of a manifest",
    "driver": "build, config or unknown files",
    "hidden": "host and tool files",
}
_COLUMNS = ("project", "commits", "anything reverted", *_KINDS.values(), "most frequent files")
_LISTED_FILES_MAX = 6
_TEST_COMMANDS = (
    ("Cargo.toml", "cargo test"),
    ("go.mod", "go test ./..."),
    ("pom.xml", "mvn test"),
    ("package.json", "npm test"),
)
"""The test command for a project, by a file in its root. The default is pytest."""


class ReplayResult(Struct, frozen=True, kw_only=True):
    """The result of replaying a project's commits."""

    name: str
    commits: int
    reverted: list[tuple[str, ...]]
    """The reverted paths of each commit that had any."""

    def count_of_kind(self, kind: PathKind) -> int:
        """Return the number of commits in which a file of `kind` was reverted."""
        return sum(any(_classify_path(path) == kind for path in paths) for paths in self.reverted)


def _classify_path(path: str) -> PathKind:
    """Return why `path` would be reverted, judging by its name."""
    kind = PathClassifier(paths=frozenset()).classify_path(path)
    return kind if kind in _KINDS else "driver"


def replay_commits(clone: str, *, sample_size: int, seed: int) -> ReplayResult:
    """Sample a clone's source commits and prepare their test runs without executing them."""
    name, _, directory = clone.rpartition("=")
    repository = find_repository(directory, {})
    rng = random.Random(seed)
    rows = (
        open_common_git(repository)
        .run_text("rev-list", "--no-merges", "--parents", "HEAD")
        .splitlines()
    )
    pairs = [row.split() for row in rows if " " in row]
    rng.shuffle(pairs)
    reverted, count = [], 0
    for commit, parent in pairs:
        if count == sample_size:
            break
        if not _changes_source(repository, parent, commit):
            continue
        count += 1
        work = _prepare_test_run(repository, parent, commit)
        if work.reverted:
            reverted.append(work.reverted)
    name = name or posixpath.basename(os.path.realpath(directory))
    return ReplayResult(name=name, commits=count, reverted=reverted)


def _changes_source(repository: Repository, parent: str, commit: str) -> bool:
    raw = open_common_git(repository).run("diff-tree", "-r", "--name-only", "-z", parent, commit)
    paths = [os.fsdecode(path) for path in raw.split(b"\0") if path]
    return any(
        posixpath.splitext(path)[1] in SOURCE_SUFFIXES and not is_test_path(path) for path in paths
    )


def _prepare_test_run(repository: Repository, parent: str, commit: str) -> CandidateWork:
    base = checkout.read_tree_entries(repository, parent)
    test = next((command for name, command in _TEST_COMMANDS if name in base), "python -m pytest")
    return checkout.read_candidate_work(
        repository, base, checkout.read_tree_entries(repository, commit), WorkPaths(), [test]
    )


def render_table(results: Iterable[ReplayResult], tuned: Sequence[str]) -> list[str]:
    """Return the table: the untuned projects, their total, and then the tuned projects."""
    ordered = sorted(results, key=lambda project: (project.name in tuned, project.name))
    untouched = [project for project in ordered if project.name not in tuned]
    total = ReplayResult(
        name="**total**",
        commits=sum(project.commits for project in untouched),
        reverted=[paths for project in untouched for paths in project.reverted],
    )
    rows = [f"| {' | '.join(_COLUMNS)} |", "|---" * len(_COLUMNS) + "|"]
    rows += [_render_row(project) for project in (*untouched, total)]
    return [
        *rows,
        *(
            _render_row(project, " (used for tuning)")
            for project in ordered
            if project.name in tuned
        ),
    ]


def _render_row(result: ReplayResult, note: str = "") -> str:
    names = Counter(
        name for paths in result.reverted for name in set(map(posixpath.basename, paths))
    )
    most_frequent = sorted(names.items(), key=lambda result: (-result[1], result[0]))[
        :_LISTED_FILES_MAX
    ]
    labels = [f"`{name}` {count}" for name, count in most_frequent]
    more = len(names) - len(labels)
    summary = ", ".join(labels) + (f" and {more} more" if more > 0 else "")
    cells = (
        result.name + note,
        str(result.commits),
        str(len(result.reverted)),
        *(str(result.count_of_kind(kind)) for kind in _KINDS),
        summary or "-",
    )
    return f"| {' | '.join(cells)} |"


def main() -> None:
    """Replay the commits, then print and write the table."""
    parser = argparse.ArgumentParser(
        prog="python -m bench honest", description="Replay commits of public projects."
    )
    parser.add_argument("clones", nargs="+", metavar="[NAME=]CLONE")
    parser.add_argument("--each", type=int, default=60, help="commits per project (default: 60)")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument(
        "--tuned", nargs="*", default=[], help="projects that the classification was tuned on"
    )
    parser.add_argument(
        "--show",
        action="store_true",
        help="print each commit's reverted files instead of writing the document",
    )
    options = parser.parse_args()
    results = [
        replay_commits(clone, sample_size=options.each, seed=options.seed)
        for clone in options.clones
    ]
    rows = render_table(results, options.tuned)
    print("\n".join(rows))
    if options.show:
        print(
            "\n".join(
                f"{project.name}: {', '.join(paths)}"
                for project in results
                for paths in project.reverted
            )
        )
        return
    write_results(OUT, "\n".join([f"Sampled with seed {options.seed}.", "", *rows]))


if __name__ == "__main__":
    main()
