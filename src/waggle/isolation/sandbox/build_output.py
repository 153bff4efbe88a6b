"""Recognize the ignored files that a build or a test run leaves, which are not missing work.

This goes by names, so it decides only whether a change needs review, and never what is deleted.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator

_OUTPUT_DIRS = frozenset({
    "dist", "_build", "_site", "storybook-static", "playwright-report", "test-results",
    ".angular", ".astro", ".build", ".dart_tool", ".docusaurus", ".nuxt", ".output",
    ".parcel-cache", ".svelte-kit", ".terraform", ".vite", ".wrangler", ".yarn",
})  # fmt: skip
_TOP_OUTPUT_DIRS = frozenset({
    "build", "cache", "coverage", "deps", "log", "logs", "obj", "out", "target", "tmp", "vendor",
})  # fmt: skip
"""Inside a source tree, as in `src/build/`, these are names that .gitignore hides by accident."""
_MANIFESTS = (
    "package.json", "pyproject.toml", "setup.py", "Cargo.toml", "go.mod", "pom.xml", "Gemfile",
    "build.gradle", "build.gradle.kts", "CMakeLists.txt", "composer.json", "mix.exs",
)  # fmt: skip
_OUTPUT_FILE = re.compile(
    r"\.(?:log|map|min\.js|min\.css|pid|lcov|prof|\w*cache)$|^\.coverage\."
    r"|^(?:coverage|junit)\.(?:xml|json|out)$"
)
_COMPILED_SUFFIX = re.compile(r"\.(?:[cm]?js|d\.[cm]?ts)$")
_TYPESCRIPT_SUFFIXES = (".ts", ".tsx", ".mts", ".cts")


def is_build_output(root: str, path: str) -> bool:
    """Return whether the ignored file `path` in the checkout `root` looks generated."""
    *directories, name = path.split("/")
    if _OUTPUT_FILE.search(name):
        return True
    for index, directory in enumerate(directories):
        if directory in _OUTPUT_DIRS:
            return True
        if directory in _TOP_OUTPUT_DIRS and _is_project_dir(root, directories[:index]):
            return True
    return any(os.path.exists(os.path.join(root, source)) for source in _iter_sources(path))


def _is_project_dir(root: str, parts: list[str]) -> bool:
    if not parts:
        return True
    return any(os.path.exists(os.path.join(root, *parts, name)) for name in _MANIFESTS)


def _iter_sources(path: str) -> Iterator[str]:
    """Yield the TypeScript files, beside `path` or in `src`, from which it could be compiled."""
    stem, count = _COMPILED_SUFFIX.subn("", path)
    if not count:
        return
    parts = stem.split("/")
    stems = [stem]
    stems += ["/".join([*parts[:n], "src", *parts[n + 1 :]]) for n in range(len(parts) - 1)]
    for source in stems:
        for suffix in _TYPESCRIPT_SUFFIXES:
            yield source + suffix
