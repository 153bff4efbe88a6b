"""What a test run has compiled that other runs can use, and what it was compiled from."""

from __future__ import annotations

import contextlib
import os
import re
from collections import defaultdict
from collections.abc import Callable, Iterator
from pathlib import Path

from msgspec import Struct

from waggle.base.utils.parsing import parse_toml

INSTALL_VARIABLES = {"UV_COMPILE_BYTECODE": "1"}
"""Has uv compile packages as pip does. Test runs keep no file, so each would do that again."""
COMPILER_CACHES = (".cache/go-build", "Library/Caches/go-build")
"""The caches in the home directory whose entries are named after a hash of all their inputs."""
EXPIRY_FILE = "testexpire.txt"
"""In such a cache, test results from before the Unix nanosecond in this file are ignored."""
EXPIRE_ALL_RESULTS = f"{2**63 - 1}\n"
OUTPUT_DIR_GLOBS = ("target", "*/target", "*/*/target")
"""The directories in a tree that hold compiled dependencies beside the project's own output."""
SOURCE_SUFFIX = ".rs"
_DOWNLOADED = re.compile(r"/(?:registry/src/[^/]+|git/checkouts/[^/]+)-[0-9a-f]{16}/")
"""Matches the paths of what Cargo has downloaded, which never changes."""
_WATCHED_PATH = re.compile(r"^cargo::?rerun-if-changed=(.*)$", re.MULTILINE)


class CompiledCrate(Struct, frozen=True, kw_only=True):
    """The output of one Cargo package, without its tests."""

    outputs: list[str]
    """Its files and directories, relative to the output directory."""
    inputs: set[str]
    """The files and directories that it was built from and that can change, as Cargo saw them."""
    is_local: bool
    """Whether it is neither downloaded nor vendored, so that its macros may know the project."""


def iter_compiled_crates(
    output_dir: str, seen_as: str, read_text: Callable[[str], str]
) -> Iterator[CompiledCrate]:
    """Yield the packages in `output_dir` whose inputs are known.

    Cargo saw that directory at `seen_as`. `read_text` returns a file as it saw it, or "".
    """
    root = Path(output_dir)
    for profile in (*root.glob("*/"), *root.glob("*/*/")):
        packages = defaultdict[str, list[str]](list)
        for name, path in _iter_package_outputs(profile):
            packages[name].append(os.path.relpath(path, root))
        for name, outputs in packages.items():
            if crate := _describe_crate(name, outputs, root, seen_as, read_text):
                yield crate


def _iter_package_outputs(profile: Path) -> Iterator[tuple[str, Path]]:
    """Yield each output in a directory such as `debug`, but no test, with its package's name."""
    for fingerprint in profile.glob("build/*/*/fingerprint"):
        if not any(fingerprint.glob("test-*")):
            yield fingerprint.parent.parent.name, fingerprint.parent
    # Older versions of Cargo spread each output over three directories.
    units = (unit for unit in profile.glob(".fingerprint/*") if not any(unit.glob("test-*")))
    names = {_get_unit_hash(unit): unit.name.rpartition("-")[0] for unit in units}
    for directory in (".fingerprint", "deps", "build"):
        for path in profile.glob(f"{directory}/*"):
            if name := names.get(_get_unit_hash(path)):
                yield name, path


def _list_records(output: Path) -> list[Path]:
    """Return the files of `output` in which rustc or a build script may have named its inputs."""
    if not (output / "fingerprint").exists():  # the layout of older versions of Cargo
        return [output, *output.glob("*")]
    # What a build script has written to `out` is its own, even if its name ends in `.d`.
    return list(output.glob("run/stdout")) or list(output.glob("out/*.d"))


def _describe_crate(
    name: str, outputs: list[str], root: Path, seen_as: str, read_text: Callable[[str], str]
) -> CompiledCrate | None:
    """Return the package `name` with the inputs that rustc and its build script have recorded."""
    files = [file for path in outputs for file in _list_records(root / path)]
    records = [f"{seen_as}/{file.relative_to(root)}" for file in files]
    source_lists = [_parse_sources(read_text(path)) for path in records if path.endswith(".d")]
    printed = [path for path in records if path.endswith(("/stdout", "/output"))]
    watched = [_WATCHED_PATH.findall(read_text(path)) for path in printed]
    if not source_lists or not all(source_lists):
        return None
    inputs = {path for paths in watched for path in paths if os.path.isabs(path)}
    is_local = False
    for listed in source_lists:
        sources = [os.path.join(os.path.dirname(seen_as), path) for path in listed]
        inputs.update(sources)
        if _DOWNLOADED.search(sources[0]):
            continue
        package = _find_package_dir(name, sources[0], read_text)
        if package is None or Path(seen_as).is_relative_to(package):
            return None
        is_local = is_local or not read_text(f"{package}/.cargo-checksum.json")
        inputs.add(package)
        inputs.update(os.path.join(package, path) for paths in watched for path in paths)
    if is_local and not all(watched):  # its build script may have read anything
        return None
    changeable = {
        path
        for path in map(os.path.normpath, inputs)
        if not _DOWNLOADED.search(path) and not path.startswith(f"{seen_as}/")
    }
    topmost = {path for path in changeable if changeable.isdisjoint(map(str, Path(path).parents))}
    return CompiledCrate(outputs=outputs, inputs=topmost, is_local=is_local)


def _parse_sources(rules: str) -> list[str]:
    """Return the files in rustc's list of sources, which has an empty make rule for each."""
    lines = (line for line in rules.splitlines() if not line.startswith("# "))
    return [line[:-1].replace("\\ ", " ") for line in lines if line.endswith(":")]


def _find_package_dir(name: str, source: str, read_text: Callable[[str], str]) -> str | None:
    """Return the directory above `source` with the manifest of the package `name`, if any."""
    for directory in Path(source).parents:
        with contextlib.suppress(ValueError, LookupError, TypeError):  # no package is here
            if parse_toml(read_text(f"{directory}/Cargo.toml"))["package"]["name"] == name:
                return str(directory)
    return None


def _get_unit_hash(path: Path) -> str:
    """Return the hash in a name such as `libitoa-5f0c.rlib`."""
    return path.name.partition(".")[0].rpartition("-")[2]
