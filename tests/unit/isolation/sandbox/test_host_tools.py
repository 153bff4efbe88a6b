"""Which of the user's files the programs on PATH expose to a sandbox."""

from __future__ import annotations

from pathlib import Path

import pytest

from waggle.isolation.sandbox import host_tools


def test_links_expose_their_installations_but_not_the_home_directory(tmp_path: Path) -> None:
    home = tmp_path.resolve() / "home"
    for directory in ("links", "calc/bin", "calc/lib"):
        (home / directory).mkdir(parents=True)
    for name in ("calc/bin/add", "calc/bin/subtract", "first.sh", "second.sh"):
        program = home / name
        program.touch()
        (home / "links" / program.name).symlink_to(program)
    paths = host_tools.find_tool_paths(str(home), {"PATH": str(home / "links")}, ())
    exposed = {path for path in map(Path, paths) if path.is_relative_to(home)}
    assert exposed == {home / name for name in ("links", "calc", "first.sh", "second.sh")}


@pytest.mark.parametrize(
    ("path", "home", "expected"),
    [
        ("/usr/bin", "/home/ann", True),
        ("/usr/bin", "/", True),
        ("/home/ann/bin", "/home/ann", False),
        ("/var/tmp/venv", "/home/ann", False),  # noqa: S108 - it is only compared
        ("/var/lib/jenkins/.cargo", "/var/lib/jenkins", False),
        ("/opt/jenkins/.cargo", "/opt/jenkins", False),
        ("/opt/jenkins-tools", "/opt/jenkins", True),
        ("/var/lib/gems/3.1.0", "/home/ann", True),
        ("/var/lib/gemstone", "/home/ann", False),
    ],
)
def test_home_and_temporary_directories_are_not_the_systems(path, home, expected) -> None:
    assert host_tools.is_system_path(path, home) == expected


def test_a_home_that_is_a_link_into_the_system_is_not_the_systems(tmp_path: Path) -> None:
    home = tmp_path / "ann"
    home.symlink_to("/opt/home/ann")
    assert not host_tools.is_system_path("/opt/home/ann/bin", str(home))
