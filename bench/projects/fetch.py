"""Download a project's files from its registry, using that registry's own client."""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

from bench.projects.projects import Project, get_cache_dir

_APT_CONFIG = """
Dir::Etc::SourceList "{apt}/sources.list";
Dir::Etc::SourceParts "/dev/null";
Dir::State::Lists "{apt}/lists";
Dir::Cache "{apt}";
APT::Sandbox::User "";
"""


def fetch_project(project: Project) -> None:
    """Download the project's published files into its directory, which must be empty."""
    with tempfile.TemporaryDirectory(dir=get_cache_dir()) as name:
        _FETCHERS[project.registry](project, project.package or project.name, Path(name))


def run_checked(*command: str, cwd: Path, environ: dict[str, str] | None = None) -> str:
    """Run a program that must succeed, and return its output."""
    completed = subprocess.run(
        command, cwd=cwd, env=environ, capture_output=True, text=True, check=False
    )
    if completed.returncode:
        output = f"{completed.stdout}\n{completed.stderr}".strip()[-2000:]
        raise RuntimeError(f"{command} exited with status {completed.returncode}:\n{output}")
    return completed.stdout


def _unpack_archive(archive: Path, project: Project) -> None:
    """Unpack an archive without its top-level directory."""
    argv = ("tar", "-xf", str(archive), "--strip-components=1", "--no-same-owner")
    run_checked(*argv, cwd=project.directory)


def _fetch_from_pypi(project: Project, package: str, download_dir: Path) -> None:
    pip = (sys.executable, "-m", "pip", "download", "--no-deps", "--no-binary", package)
    run_checked(*pip, f"{package}=={project.version}", cwd=download_dir)
    _unpack_archive(next(download_dir.iterdir()), project)


def _fetch_from_npm(project: Project, package: str, download_dir: Path) -> None:
    run_checked("npm", "pack", f"{package}@{project.version}", cwd=download_dir)
    _unpack_archive(next(download_dir.iterdir()), project)


def _fetch_from_go(project: Project, package: str, download_dir: Path) -> None:
    module_info = run_checked(
        "go", "mod", "download", "-json", f"{package}@{project.version}", cwd=download_dir
    )
    # Go's module cache is read-only.
    copy = (
        "cp",
        "-r",
        "--no-preserve=mode",
        f"{json.loads(module_info)['Dir']}/.",
        str(project.directory),
    )
    run_checked(*copy, cwd=download_dir)


def _fetch_from_debian(project: Project, package: str, download_dir: Path) -> None:
    """Download the upstream release, without Debian's patches."""
    settings = get_cache_dir() / ".apt" / "apt.conf"
    if not settings.exists():
        _configure_apt_sources(settings)
    argv = ("apt-get", "source", "--download-only", "--tar-only", f"{package}={project.version}")
    run_checked("env", f"APT_CONFIG={settings}", *argv, cwd=download_dir)
    _unpack_archive(next(download_dir.glob("*.orig.tar.*")), project)


def _configure_apt_sources(settings: Path) -> None:
    """Write a private apt configuration with the source packages of the system's repositories."""
    apt = settings.parent
    fields = "deb-src $(SITE) $(RELEASE) $(COMPONENT)"
    (apt / "lists" / "partial").mkdir(parents=True, exist_ok=True)
    targets = run_checked(
        "apt-get", "indextargets", "--format", fields, "Created-By: Packages", cwd=apt
    )
    (apt / "sources.list").write_text(targets, encoding="utf-8")
    unfinished = settings.with_suffix(".new")
    unfinished.write_text(_APT_CONFIG.format(apt=apt), encoding="utf-8")
    run_checked("env", f"APT_CONFIG={unfinished}", "apt-get", "update", cwd=apt)
    unfinished.rename(settings)


def _fetch_nothing(_project: Project, _package: str, _down: Path) -> None:
    """Leave the directory empty. The project's own tools fill it when it is prepared."""


_FETCHERS: dict[str, Callable[[Project, str, Path], None]] = {
    "PyPI": _fetch_from_pypi,
    "npm": _fetch_from_npm,
    "Go": _fetch_from_go,
    "Debian": _fetch_from_debian,
    "its own tools": _fetch_nothing,
}
