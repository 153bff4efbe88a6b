"""A cache gets the setups of other settings only once they are published."""

from __future__ import annotations

import json
from contextlib import closing
from pathlib import Path

import pytest

from waggle.testrunner.setup.environments import ProvisionalSetups


def add_setup(records: Path, setups: Path, key: str, tag: str, sandbox: str = "new") -> None:
    name = f"env-{key}-{tag}x"
    (setups / name).mkdir(parents=True)
    records.mkdir(exist_ok=True)
    record = {"directory": name, "commit": "c", "sandbox": sandbox}
    (records / f"env-{key}.json").write_text(json.dumps(record))


@pytest.mark.parametrize(("may_replace", "winner"), [(True, "env-b-mine"), (False, "env-b-own")])
def test_only_published_setups_remain(tmp_path: Path, *, may_replace: bool, winner: str) -> None:
    worker, accepted = tmp_path / "worker", tmp_path / "accepted"
    with closing(ProvisionalSetups(str(worker), "mine")) as setups:
        add_setup(worker, worker, "b", "own", sandbox="old")
        add_setup(accepted, worker, "a", "mine")
        add_setup(accepted, worker, "b", "mine")
        add_setup(tmp_path / "refused", worker, "c", "mine")
        (accepted / "compiled").mkdir()
        setups.publish(str(accepted), may_replace=may_replace, with_build_cache=False)
    assert winner in (worker / "env-b.json").read_text()
    expected = {"env-a.json", "env-a-minex", "env-b.json", "env-b-ownx", f"{winner}x"}
    assert {path.name for path in worker.iterdir()} == expected
