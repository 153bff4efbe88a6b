"""Find the `.env` files and the keys among the untracked files that runs get from the user."""

from __future__ import annotations

import functools
import os
import re
from collections.abc import Iterator
from typing import Literal

from msgspec import Struct, structs

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository, find_repository
from waggle.base.git.subprocess_git import Git
from waggle.isolation.sandbox import mounts
from waggle.isolation.sandbox.file_trees import UNAVAILABLE
from waggle.isolation.sandbox.host_tools import is_within
from waggle.isolation.sandbox.symlinks import resolve_provisioned_link

SecretKind = Literal["env", "key"]
KEY_BYTES_MAX = 32 * 1024
"""How much of a file is searched for a private key."""
SEARCHED_DIR_ENTRIES_MAX = 100
"""In a larger directory, which holds data or build output, only the names of files count."""

_ENV_NAME = re.compile(
    r"\.(?:env|envrc|flaskenv|secrets|dev\.vars)(?:[._~-].*)?|(?!go\.env$).+\.env(?:\..+)?",
    re.IGNORECASE,
)
"""`go.env` is part of Go itself."""
_HARMLESS_SUFFIXES = frozenset({
    "js", "cjs", "mjs", "jsx", "ts", "cts", "mts", "tsx", "map", "py", "pyi", "rb", "go", "rs",
    "java", "c", "cc", "cpp", "h", "hpp", "cmake", "html", "css", "md",
    "pyc", "class", "jar", "o", "d", "a", "so", "dll", "dylib", "rlib", "rmeta", "wasm",
    "png", "jpg", "jpeg", "gif", "webp", "svg", "ico", "woff", "woff2", "ttf", "gz", "br", "zip",
})  # fmt: skip
"""Code, what compilers make of it, media and archives: most of what a build directory holds."""
_KEY_NAME = re.compile(
    r".*\.(?:key|p8|p12|pfx|ppk|jks|keystore|kdbx|keytab)|id_(?:rsa|dsa|ecdsa|ed25519)(?!.*\.pub$).*"
    r"|\.(?:netrc|pgpass|git-credentials)|(?:credentials|client_secret.*)\.json",
    re.IGNORECASE,
)
_PRIVATE_KEY = re.compile(
    rb"-----BEGIN [A-Z ]*PRIVATE KEY(?: BLOCK)?-----(?:\r|\n|\\n)|AGE-SECRET-KEY-1"
)
_PUBLIC_PEM = re.compile(rb"-----BEGIN [A-Z ]*(?:CERTIFICATE|PUBLIC KEY|PARAMETERS|CRL)")
_PACKAGE_DIRS = frozenset({"node_modules", "site-packages", "vendor", ".git"})
_PACKAGE_MARKERS = frozenset({"pyvenv.cfg", "conda-meta", "CACHEDIR.TAG"})
"""Installed packages and caches are large, and the keys in them are other people's test data."""


class SecretFile(Struct, frozen=True, kw_only=True):
    """A file of the user's that no run may read as it is."""

    path: str
    """Relative to the root of the working tree."""
    original: str
    """The real path of its content, which a symlink can put anywhere."""
    kind: SecretKind


def classify_name(path: str) -> SecretKind | None:
    """Return what kind of secret file `path` is, as far as its name tells."""
    *directories, name = path.split("/")
    if _KEY_NAME.fullmatch(name):
        return "key"
    if ".envs" in directories or (_ENV_NAME.fullmatch(name) and not _is_harmless(name)):
        return "env"
    return None


def _is_harmless(name: str) -> bool:
    stem, _, suffix = name.rpartition(".")
    return suffix in _HARMLESS_SUFFIXES and bool(stem) and not name.startswith(".")


def holds_key(name: str, start: bytes) -> bool:
    """Return whether the file `name`, which begins with `start`, holds a private key."""
    if b"\0" not in start and _PRIVATE_KEY.search(start):  # a program may only mention one
        return True
    return name.endswith(".pem") and not _PUBLIC_PEM.search(start)


def find_secret_files(repository: Repository) -> list[SecretFile]:
    """Return the secret files among those that runs get from the working tree of `repository`."""
    root = os.path.realpath(repository.work_tree or os.devnull)
    provided = mounts.list_provisionable_paths(repository)
    list_tracked = functools.cache(_list_tracked_files)
    found: dict[str, SecretFile] = {}
    for top in provided:
        if os.path.isdir(f"{root}/{top}"):
            is_closed = os.path.islink(f"{root}/{top}")
            is_closed = is_closed and not resolve_provisioned_link(repository, top)
            files = iter(()) if is_closed else _walk(root, top, None)
        else:
            files = iter([(_inspect(root, top, may_search=True), None)])
        for file, checkout in files:
            if file and not (checkout and file.path in list_tracked(root, checkout)):
                found[file.path] = file
    for file in list(found.values()):
        target = os.path.relpath(file.original, root)
        if is_within(target, provided):  # a symlink's target can have any name
            found.setdefault(target, structs.replace(file, path=target))
        elif is_within(file.original, [root]):  # it leads to a committed file
            del found[file.path]
    return sorted(found.values(), key=lambda file: file.path)


def _walk(
    root: str, directory: str, checkout: str | None
) -> Iterator[tuple[SecretFile | None, str | None]]:
    """Yield the secret files below `directory`, each with the submodule or clone that it is in."""
    if os.path.basename(directory) in _PACKAGE_DIRS:
        return
    try:
        entries = list(os.scandir(f"{root}/{directory}"))
    except UNAVAILABLE:  # a run cannot read it either
        return
    names = {entry.name for entry in entries}
    if names & _PACKAGE_MARKERS:
        return
    if ".git" in names:
        checkout = directory
    may_search = len(entries) <= SEARCHED_DIR_ENTRIES_MAX
    holds_only_settings = ".envs" in directory.split("/")
    for entry in entries:
        path = f"{directory}/{entry.name}"
        if entry.is_dir(follow_symlinks=False):
            yield from _walk(root, path, checkout)
        elif _is_harmless(entry.name) and not holds_only_settings:
            continue  # every run searches, so the common case must be cheap
        elif file := _inspect(root, path, may_search=may_search):
            yield file, checkout


def _inspect(root: str, path: str, *, may_search: bool) -> SecretFile | None:
    full_path, kind = f"{root}/{path}", classify_name(path)
    name = os.path.basename(path)
    is_searched = name.endswith(".pem") or (may_search and not _is_harmless(name))
    if not (kind or is_searched) or not os.path.isfile(full_path):
        return None
    if kind is None:
        try:
            with open(full_path, "rb", buffering=0) as file:
                start = file.read(KEY_BYTES_MAX)
        except UNAVAILABLE:  # a run cannot read it either
            return None
        if not holds_key(path, start):
            return None
    return SecretFile(path=path, original=os.path.realpath(full_path), kind=kind or "key")


def _list_tracked_files(root: str, checkout: str) -> frozenset[str]:
    """Return the files that the submodule or clone at `checkout` has committed."""
    directory = f"{root}/{checkout}"
    try:
        rows = Git(find_repository(directory, {}).git_dir, directory).run("ls-files", "-z")
    except WaggleError:  # then no file in it is known to be harmless
        return frozenset()
    return frozenset(f"{checkout}/{os.fsdecode(row)}" for row in rows.split(b"\0"))
