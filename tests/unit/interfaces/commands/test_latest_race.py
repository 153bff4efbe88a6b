"""The line of `status` about the newest race."""

from __future__ import annotations

import pytest

from waggle.core.log.format.device_labels import show_device_names
from waggle.interfaces.commands.status.latest_race import LatestRace, format_latest_race


@pytest.mark.parametrize("name", ["a", "the-server-in-the-basement"])
def test_only_the_title_is_shortened_beside_a_device_name(name):
    author = "claude@8c1d22aa"
    race = LatestRace(task="a" * 32, title="Fix " * 30, state="open", leads=author, taken=None)
    with show_device_names(lambda: {"8c1d22aa": name}):
        line, hint = format_latest_race(race, "has a winner")
    assert "Fix " * 30 not in line
    assert f"{author} [{name}]" in line
    assert "`waggle choose`" in hint
