"""Every notifier reports changes in the directories that it watches."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from tests.support.race.workspace import wait_until

from waggle.core.files.notifier import ChangeNotifier, create_notifier


@pytest.fixture(params=sorted({sys.platform, "darwin"}))
def notifier(request: pytest.FixtureRequest) -> Iterator[ChangeNotifier]:
    with pytest.MonkeyPatch.context() as patch:
        import watchfiles  # noqa: F401 - it must see the real platform

        patch.setattr(sys, "platform", request.param)
        created = create_notifier(0.01)
    with closing(created):
        yield created


def expect_report(notifier: ChangeNotifier, path: Path) -> None:
    def write_and_wait() -> bool:
        path.write_text("text")
        return notifier.wait()

    wait_until(write_and_wait, f"a change to {path.name} is reported")


def test_changes_are_reported_as_the_directories_change(
    tmp_path: Path, notifier: ChangeNotifier
) -> None:
    assert not notifier.wait()
    for name in ("first", "node_modules"):  # watchfiles ignores some names by default
        (tmp_path / name).mkdir()
        notifier.watch({str(tmp_path / name)})
        expect_report(notifier, tmp_path / name / "MEMORY.md")
        wait_until(lambda: not notifier.wait(), "the reports end")


def test_missing_directory_is_not_an_error(tmp_path: Path, notifier: ChangeNotifier) -> None:
    notifier.watch({str(tmp_path / "removed")})
    assert not notifier.wait()


def test_waits_time_out_without_watchfiles(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "platform", "freebsd14")
    monkeypatch.setitem(sys.modules, "watchfiles", None)
    assert not create_notifier(0.001).wait()
