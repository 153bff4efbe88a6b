"""Where Bazel keeps its files, and which of them a run may use.

Bazel must be able to write to an *output root*, which has an *output base* for each workspace. A
run gets an empty root with only Bazel itself and the user's downloads in it. The rest of an output
base must stay hidden: it holds the password of a server that runs commands outside the sandbox, and
build results that the user may overwrite while a test relies on them.
"""

from __future__ import annotations

import glob
import os
import shutil
from collections.abc import Mapping

from waggle.base.utils.files import read_first_bytes
from waggle.isolation.sandbox import host_tools

_ROOTS_DIR = ".cache/bazel"
_CONDA_ROOT = "share/bazel"
"""The root that conda-forge's wrapper passes to Bazel, relative to its installation."""
_WORKSPACE_FILE = "DO_NOT_BUILD_HERE"
"""The file in an output base that holds the path of its workspace."""
_PATH_BYTES_MAX = 4096


def find_output_roots(home: str, environ: Mapping[str, str]) -> list[str]:
    """Return the output roots that exist in the places that Bazel uses unless it is told others."""
    roots = []
    for location in host_tools.list_locations(_ROOTS_DIR, home, environ):
        roots += glob.glob(os.path.join(glob.escape(location.path), "_bazel_*"))
    for directory in filter(os.path.isabs, environ.get("PATH", "").split(os.pathsep)):
        if program := shutil.which("bazel", path=directory):
            installation = os.path.dirname(os.path.dirname(os.path.realpath(program)))
            roots.append(os.path.join(installation, _CONDA_ROOT))
    return sorted({root for root in roots if os.path.isdir(root) and os.access(root, os.R_OK)})


def list_install_dirs(root: str) -> list[str]:
    """Return the unpacked versions of Bazel in `root`. conda-forge's cannot be unpacked again."""
    return _select_dirs(glob.glob(os.path.join(glob.escape(root), "install", "*")))


def list_download_dirs(root: str, repo_root: str) -> list[str]:
    """Return the parts of `root` that hold what Bazel fetched for workspaces in `repo_root`."""
    paths = [os.path.join(root, "cache")]
    for file in glob.glob(os.path.join(glob.escape(root), "*", _WORKSPACE_FILE)):
        try:
            workspace = os.fsdecode(read_first_bytes(file, _PATH_BYTES_MAX))
        except OSError:  # `bazel clean --expunge` removed it, or it is another user's
            continue
        if host_tools.is_within(workspace, [repo_root]):
            paths.append(os.path.join(os.path.dirname(file), "external"))
    return _select_dirs(paths)


def _select_dirs(paths: list[str]) -> list[str]:
    return [path for path in paths if os.path.isdir(path) and not os.path.islink(path)]
