"""Build hook that adds a file to the wheel at each path that a module had in an earlier version.

A process that is running during an upgrade looks there for its modules, scripts and data files; see
src/waggle/old_processes.py. Type checkers and editors find the old names through the same files.
"""

from __future__ import annotations

import runpy
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

SCRIPTS = frozenset({
    "sandbox/landlock.py",
    "sandbox/network/launcher.py",
    "sandbox/ports.py",
    "sandbox/python_redirect.py",
    "sandbox/services/keeper.py",
    "sandbox/services/redis_relay.py",
    "sandbox/services/supervisor.py",
    "sandbox/services/unprivileged.py",
})  # fmt: skip
"""Old workers mount or copy these one by one, and run them where waggle cannot be imported."""

_FORWARDER = '''\
"""An old name of `{new_name}`. This file was generated when the wheel was built."""

TYPE_CHECKING = False
if TYPE_CHECKING:
    from {new_name} import *
else:
    from waggle.old_processes import forward_import

    forward_import(__name__)
'''


def build_old_files(package: Path) -> dict[str, bytes]:
    """Return the content of the file for each old path, relative to the directory `package`."""
    files = {}
    for old_path, source in _iter_moved_files(package):
        if source.suffix == ".py" and old_path.as_posix() not in SCRIPTS:
            new_name = _to_module_name(source.relative_to(package))
            files[old_path.as_posix()] = _FORWARDER.format(new_name=new_name).encode()
        elif source.suffix != ".pyi":
            files[old_path.as_posix()] = source.read_bytes()
    return files


def _iter_moved_files(package: Path) -> Iterator[tuple[Path, Path]]:
    """Yield the old relative path and the current path of each file that the table has moved."""
    # Importing it would import the waggle that is installed, if there is one.
    old_names = runpy.run_path(str(package / "old_names.py"))
    for old_name, new_name in old_names["NEW_NAMES"].items():
        old_path = Path(*old_name.split("."))
        new_path = package.joinpath(*new_name.split("."))
        if not (new_path / "__init__.py").exists():
            yield old_path.with_suffix(".py"), new_path.with_suffix(".py")
            continue
        for source in sorted(new_path.rglob("*")):
            if source.is_dir() or "__pycache__" in source.parts:
                continue
            path = old_path / source.relative_to(new_path)
            # Another line of the table may have taken this old name.
            target = old_names["find_new_name"](_to_module_name(path))
            if target == _to_module_name(source.relative_to(package)):
                yield path, source


def _to_module_name(path: Path) -> str:
    return ".".join(("waggle", *path.with_suffix("").parts)).removesuffix(".__init__")


class OldPaths(BuildHookInterface[Any]):
    """Writes the files to a temporary directory, so that the source tree never has them."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        self._directory = tempfile.TemporaryDirectory()
        if version == "editable":  # Python would look for them in the source tree
            return
        for path, content in build_old_files(Path(self.root, "src", "waggle")).items():
            file = Path(self._directory.name, path)
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(content)
            build_data["force_include"][str(file)] = f"waggle/{path}"

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:  # noqa: ARG002 - the signature is inherited
        self._directory.cleanup()
