"""Tell build output from installed packages, and find the command that rebuilds it."""

from __future__ import annotations

import os
import shlex

from waggle.testrunner.ecosystems.node.detect import build_install_command
from waggle.testrunner.ecosystems.project_files import Project
from waggle.testrunner.ecosystems.readers.package_scripts import read_scripts

COMPILED_SUFFIXES = (".o", ".a", ".so", ".dylib", ".rlib", ".class", ".jar", ".node", ".wasm")
LOCAL_FILES = frozenset({"_version.py", "local_settings.py"})
"""Ignored code that is known not to be generated from tracked files."""
HIDDEN_PACKAGE_GLOBS = ("node_modules/.*", "node_modules/.pnpm/*/node_modules/.*")
TOOL_DIRS = (".bin", ".bun", ".cache", ".deno", ".ignored", ".pnpm", ".store", ".tmp", ".vite")
"""How the names of the hidden directories start that installers and runners keep there."""
_DEPENDENCY_DIRS = frozenset(
    ("node_modules", "bower_components", ".yarn", "site-packages", "vendor", "third_party")
)
_DEPENDENCY_MARKERS = ("pyvenv.cfg", ".dist-info", "conda-meta")


def is_build_output(path: str) -> bool:
    """Return whether `path` is compiled code, judging by its name."""
    return path.endswith((*COMPILED_SUFFIXES, ".pyc"))


def may_load_without_read(path: str) -> bool:
    """Return whether `path` has cached bytecode, with which Python does not open the source."""
    return path.endswith(".py") and os.path.isdir(
        os.path.join(os.path.dirname(path), "__pycache__")
    )


def holds_installed_packages(directory: str, entries: list[str]) -> bool:
    """Return whether an untracked `directory` with these `entries` holds other people's code."""
    return os.path.basename(directory) in _DEPENDENCY_DIRS or any(
        entry.endswith(_DEPENDENCY_MARKERS) for entry in entries
    )


def find_build_commands(project: Project, package: str) -> tuple[str, str] | None:
    """Return the commands that install the dependencies of the directory `package` and build it.

    The root's script is preferred, because in a workspace it builds the packages in order.
    """
    for directory in dict.fromkeys(("", package)):
        member = Project(project.resolve_path(directory), project.environ)
        if read_scripts(member.read_text("package.json")).get("build"):
            is_workspace = project.find_existing("package.json") is not None
            install = build_install_command(project if is_workspace else member)
            build = f"{install.removesuffix(' ci').partition(' install')[0]} run build"
            if not directory:
                return install, build
            enter = f"cd {shlex.quote(directory)}"
            return install if is_workspace else f"({enter} && {install})", f"({enter} && {build})"
    return None
