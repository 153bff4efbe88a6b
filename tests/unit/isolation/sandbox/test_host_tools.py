"""Which of the user's files the programs on PATH expose to a sandbox."""

from __future__ import annotations

from pathlib import Path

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
