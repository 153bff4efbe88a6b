"""What of a candidate is work, and what of its exam comes from the base. Pure: no disk, no git.

A candidate may not write its own exam. What could serve one has no end of names, what is work has
few: source by its ending, prose, lock files, data in folders that hold source. So only that comes
from a candidate, and everything else is as in the base: tests, what the task's commands lead to,
hidden files, what builds, configures or replaces a runner. A false "tests pass" is worse than a
false "tests fail", and whoever needs more opens it by a glob.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Iterable
from typing import Literal

from waggle.base.globs import matched, union
from waggle.exam.ecosystems import ECOSYSTEMS
from waggle.exam.ecosystems.ecosystem import Base
from waggle.exam.ecosystems.manifests import UNREADABLE
from waggle.exam.ecosystems.project import folders_of
from waggle.state.tasks import WorkPaths

Kind = Literal["opened", "work", "merge", "test", "driver", "hidden"]
"""What the task's owner has opened comes from the candidate as it is, and so does work, but for
links and for tests within it; a manifest is merged key by key. All else is the base's: a test, what
drives the exam or may do so, and hidden files, which tools read unasked."""

SOURCE = frozenset(ending for one in ECOSYSTEMS for ending in one.source)
_PROSE = frozenset(
    (".md", ".mdx", ".rst", ".txt", ".adoc", ".png", ".svg", ".jpg", ".jpeg", ".gif", ".webp",
     ".ico", ".pdf", ".1", ".3", ".5")
)  # fmt: skip
PLAIN_PROSE = re.compile(
    r"(?:readme|licen[cs]e|copying|notice|authors|contributors|maintainers|change(?:s|log)|history"
    r"|news|thanks|todo|version|unlicense|copyright|security|credits|release_?notes|manifest\.in)(?:[-_.].*)?",
    re.IGNORECASE,
)
_DOCS = re.compile(r"(?:^|/)(?:docs?|documentation|examples?|man|site|website)/", re.IGNORECASE)
_TEST_DATA = re.compile(
    r"(?:^|/)(?:test[-_]?data|data|_*fixtures?_*|golden|expected|_*snapshots_*|cases|resources|ui)/"
)
_LOCKS = frozenset(name for one in ECOSYSTEMS for name in one.locks)
MANIFEST_BYTES_MAX = 256 * 1024
"""A larger one is not read."""
_MANIFESTS = [
    (re.compile(rf"(?:^|/)(?:{pattern})$", re.IGNORECASE), merge)
    for one in ECOSYSTEMS
    for pattern, merge in one.manifests
]
_TESTS = union((
    # By the folders that most languages and frameworks share; recorded results are answers.
    "**/test/**", "**/tests/**", "**/spec/**", "**/specs/**", "**/__tests__/**", "**/e2e/**",
    "**/__snapshots__/**", "**/__mocks__/**", "**/testdata/**", "**/fixtures/**", "**/golden/**",
    "**/expected/**", "**/*.snap", "testing/**", "t/**", "**/test[-_]*/**", "**/*[-_]tests/**",
    # What tests assert and are set up with, by the names that it has beside the code.
    "**/testutil*", "**/testutil*/**", "**/testhelper*", "**/testhelper*/**", "**/test[-_]util*",
    "**/test[-_]helper*", "**/internal/assert/**",
    # Beside the code, by the names under which runners collect them.
    "**/*.test.*", "**/*.spec.*", *(glob for one in ECOSYSTEMS for glob in one.tests),
))  # fmt: skip
_DRIVERS = union((
    # Builds, configures or replaces a runner, though it may look like source, prose or data.
    *(glob for one in ECOSYSTEMS for glob in one.drivers), "**/dockerfile", "**/jenkinsfile",
    "**/*.so", "**/*.dll", "**/*.dylib",  # compiled: nobody can tell what is in it
))  # fmt: skip
_HOSTS = re.compile(
    r"(?:appveyor|azure-pipelines|bitbucket-pipelines|circle|cloudbuild|codecov|netlify|renovate"
    r"|vercel)\.(?:ya?ml|toml|json)"
)


class PathClassifier(Base, frozen=True, kw_only=True):
    """Tells a candidate's work from its exam, by what has to be known of the base."""

    source_folders: frozenset[str] = frozenset()
    led_to: frozenset[str] = frozenset()
    """Files that the task's commands run, include or compare with (test_scripts.py)."""
    searched: frozenset[str] = frozenset()
    """Files that they search for words, and do nothing else with."""
    bounds: WorkPaths = WorkPaths()

    def kind(self, path: str) -> Kind:
        """Tell what a path is that a candidate has added, changed or deleted."""
        asked: tuple[tuple[Kind, Callable[[str], object]], ...] = (
            ("driver", lambda path: matched([path], self.bounds.closed)),
            ("opened", lambda path: matched([path], self.bounds.opened)),
            ("test", is_test),
            ("hidden", is_hidden),
            ("driver", _DRIVERS.fullmatch),
            ("driver", lambda path: any(one.drives(self, path) for one in ECOSYSTEMS)),
            ("merge", lambda path: any(pattern.search(path) for pattern, _ in _MANIFESTS)),
            ("driver", self.led_to.__contains__),
            ("work", self.searched.__contains__),
            ("work", self._looks_like_work),
        )
        return next((kind for kind, is_one in asked if is_one(path)), "driver")

    def is_work(self, path: str) -> bool:
        """Tell whether a path is a candidate's work."""
        return self.kind(path) == "work"

    def _looks_like_work(self, path: str) -> bool:
        name = posixpath.basename(path).lower()
        ending = posixpath.splitext(name)[1]
        if ending in SOURCE or ending in _PROSE or name in _LOCKS or PLAIN_PROSE.fullmatch(name):
            return True
        # Data beside source belongs to it; elsewhere nobody knows what reads it.
        return not folders_of(path).isdisjoint(self.source_folders)


def merge_manifest(path: str, base: bytes | None, theirs: bytes) -> bytes | None:
    """Manifest with the candidate's work and the base's orders; None where there is none.

    It is one of the two, byte for byte, where they differ in nothing that the other has to say.
    """
    merge = next((merge for pattern, merge in _MANIFESTS if pattern.search(path)), None)
    if merge is None or max(len(base or b""), len(theirs)) > MANIFEST_BYTES_MAX:
        return base
    try:
        return merge(base, theirs)
    except UNREADABLE:  # no tool of the project's could read it
        return base


def is_test(path: str) -> bool:
    """Tell whether a path is a test, or belongs to tests, by its name."""
    return bool(_TESTS.fullmatch(path))


def is_test_data(path: str) -> bool:
    """Return whether `path` is in a directory of files that tests read instead of running them."""
    return bool(_TEST_DATA.search(path))


def is_prose(path: str, folders_with_source: frozenset[str]) -> bool:
    """Return whether `path` is documentation, as opposed to text that a program may load."""
    name = posixpath.basename(path).lower()
    suffix = posixpath.splitext(name)[1]
    if suffix in _PROSE:
        is_beside_source = not folders_of(path).isdisjoint(folders_with_source)
        return bool(not is_beside_source or PLAIN_PROSE.fullmatch(name) or _DOCS.search(path))
    return suffix in {"", ".in"} and bool(PLAIN_PROSE.fullmatch(name))


def source_folders(paths: Iterable[str]) -> frozenset[str]:
    """Folders that hold source and no tests; the top is none."""
    found: set[str] = set()
    known = {""}
    for path in paths:
        folder = posixpath.dirname(path)
        if folder in known or posixpath.splitext(path)[1].lower() not in SOURCE:
            continue
        if is_test(posixpath.join(folder, "any")):
            known.add(folder)
        elif not is_test(path):
            known.add(folder)
            found.add(folder)
    return frozenset(found)


def is_hidden(path: str) -> bool:
    """Tell whether a file is there for tools, hosts and editors, by its name."""
    return path.startswith(".") or "/." in path or bool(_HOSTS.fullmatch(path))
