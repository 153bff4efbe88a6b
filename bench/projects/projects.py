"""The public projects: their entries in `projects.toml`, and their directories."""

from __future__ import annotations

import os
import tomllib
from pathlib import Path
from typing import Literal

import msgspec
from msgspec import Struct


def get_cache_dir() -> Path:
    """Return the directory in which projects are fetched, prepared and kept for reuse."""
    cache = os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache"
    return Path(
        os.environ.get("WAGGLE_BENCH_PROJECTS") or Path(cache) / "waggle-strangers"
    ).resolve()


class Edit(Struct, frozen=True, kw_only=True):
    """The correct and the wrong version of a piece of text in one file."""

    file: str
    right: str
    wrong: str

    def apply(self, directory: Path, *, right: bool) -> None:
        """Write the correct or the wrong text in place of the other, which must occur once."""
        new, old = (self.right, self.wrong) if right else (self.wrong, self.right)
        path = directory / self.file
        text = path.read_text(encoding="utf-8")
        if text.count(old) != 1:
            raise ValueError(f"{path}: {old!r} occurs {text.count(old)} times")
        path.write_text(text.replace(old, new), encoding="utf-8")


class Project(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A public project. `projects.toml` documents the fields."""

    name: str
    kind: str
    registry: Literal["PyPI", "npm", "Go", "Debian", "its own tools"]
    version: str
    prepare: str
    tests: str
    bug: Edit
    harm: Edit
    package: str = ""
    ignored: tuple[str, ...] = ()
    activate: str = ""
    lacks: str = ""
    inside: str = ""
    untested: str = ""

    @property
    def directory(self) -> Path:
        """The directory of its repository."""
        return get_cache_dir() / self.name

    def build_environment(self) -> dict[str, str]:
        """Return the environment in which its users would work."""
        tools = get_cache_dir() / ".tools"
        paths = [f"{tools}/bin", f"{tools}/node_modules/.bin", os.environ["PATH"]]
        environ = {**os.environ, "TOOLS": str(tools)}
        environ.pop("VIRTUAL_ENV", None)  # the benchmark's own environment
        if self.activate:
            environ["VIRTUAL_ENV"] = str(get_cache_dir() / ".environments" / self.activate)
            paths.insert(0, f"{environ['VIRTUAL_ENV']}/bin")
        return {**environ, "PATH": os.pathsep.join(paths)}


def load_projects() -> dict[str, Project]:
    """Return all projects by name."""
    rows = tomllib.loads(Path(__file__).with_name("projects.toml").read_text(encoding="utf-8"))
    return {name: msgspec.convert({"name": name, **row}, Project) for name, row in rows.items()}
