"""The line of `status` about the newest race."""

from __future__ import annotations

import pytest

from waggle.core.log.format.device_labels import show_device_names
from waggle.interfaces.commands.status.latest_race import LatestRace, format_latest_race


@pytest.mark.parametrize("name", ["a", "the-server-in-the-basement"])
def test_line_keeps_its_hint_beside_a_device_name(name):
    author = "claude@8c1d22aa"
    race = LatestRace(task="a" * 32, title="Fix " * 30, state="open", leads=author, taken=None)
    with show_device_names(lambda: {"8c1d22aa": name}):
        line = format_latest_race(race, "has a winner", 80)
    assert len(line) <= 80
    assert line.endswith("`waggle choose`")
    assert (f"{author} [{name}]" in line) == (name == "a")
