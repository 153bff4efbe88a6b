"""A worker's saved settings follow the target's policy, and other versions can read them."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from waggle.workqueue.integration.required_settings import add_requirements
from waggle.workqueue.integration.work_settings import WorkSettings, load_settings, save_settings
from waggle.workqueue.settings.policy import WorkPolicy


def test_the_file_keeps_the_fields_of_earlier_versions(tmp_path: Path) -> None:
    earlier = {"onto": "main", "tests": ["a"], "setup": "b", "network": ["c.test"]}
    path = tmp_path / "work.json"
    path.write_text(json.dumps(earlier))
    settings = WorkSettings(onto="main", tests=("a",), setup="b", network=("c.test",))
    assert load_settings(str(tmp_path)) == settings
    save_settings(str(tmp_path), settings)
    assert json.loads(path.read_text()).items() >= earlier.items()


@pytest.mark.parametrize(
    ("required", "expected"), [(("a",), ("b", "a", "slow")), (("c",), ("c", "b", "a", "slow"))]
)
def test_required_tests_are_added_and_slow_tests_replaced(
    required: tuple[str, ...], expected: tuple[str, ...]
) -> None:
    saved = WorkSettings(tests=("b", "a"), slow_tests=("removed",))
    policy = WorkPolicy(tests=required, slow_tests=("slow",))
    assert add_requirements(saved, policy, str).branch_tests == expected


@pytest.mark.parametrize(
    ("added_setup", "expected"), [("", "new"), ("mine", "new && mine"), (None, "old && mine")]
)
def test_the_setup_follows_the_target(added_setup: str | None, expected: str) -> None:
    saved = WorkSettings(setup="old && mine", added_setup=added_setup)
    assert add_requirements(saved, WorkPolicy(setup="new"), str).setup == expected
