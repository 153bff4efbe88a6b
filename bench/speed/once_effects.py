"""Run-once effects: the cost of their two ledger writes, and of repeating a completed one.

    python -m bench.speed.once_effects

runs only these benchmarks and prints the result.
"""

from __future__ import annotations

import http.client
import os
import tempfile
from base64 import b64encode
from collections.abc import Callable
from itertools import count
from pathlib import Path
from urllib.parse import urlsplit

import msgspec

from bench.effects.effects import create_device, open_space
from bench.effects.servers import has_etcd, run_etcd
from bench.speed import commands, fixtures
from bench.speed.child import ROOT
from bench.speed.sizes import FULL, Sizes
from bench.speed.table import Goal, Row, Section
from bench.speed.timing import Timer, make_timer, measure_alternately, report_progress
from waggle.git.subprocess_git import EMPTY_TREE
from waggle.ledger import effects, factory
from waggle.ledger.once import EffectDirectory, OnceRequest, compute_command_digest
from waggle.space import LocalSpace
from waggle.state.effects import EffectOutcome

_DONE = EffectOutcome(state="done", ended_ms=1, exit=0, out="done\n")
_SETTING = (
    "An effect is written to the ledger when it starts and when it ends. In between, its launch "
    "and result are recorded on the local disk, and its outcome is appended to the log. The "
    "effect itself takes no time here. The git remote is a local bare repository, and etcd is a "
    "single local member. The baselines do only the remote writes, and are measured alternately "
    "with waggle."
)


def measure(sizes: Sizes, directory: Path) -> Section:
    """Measure effects with git, with etcd if it is installed, and through the CLI."""
    report_progress("run-once effects")
    work_dir = directory / "happening"
    work_dir.mkdir()
    hub = work_dir / "hub.git"
    fixtures.run_git(work_dir, "init", "--quiet", "--bare", hub.name)
    device = create_device(work_dir / "device", hub)
    rows = [_measure_git_ledger(sizes, device)]
    if has_etcd():
        with run_etcd(work_dir / "etcd") as address:
            rows.append(
                _measure_etcd_ledger(
                    sizes, create_device(work_dir / "other", hub, address), address
                )
            )
    rows.append(_measure_repeat(sizes, device))
    return Section(title="Effects", setting=_SETTING, rows=tuple(rows))


def make_effect_timer(space: LocalSpace, name: str = "effect") -> Timer:
    """Return a function that runs and times a new effect on each call."""
    ledger, numbers = factory.open_ledger(space), count()

    def run_effect() -> None:
        key = f"{name}-{next(numbers)}"
        with EffectDirectory(space, ledger, key).acquire() as effect_dir:
            effect = effect_dir.begin(
                OnceRequest(key=key, command_digest=compute_command_digest(key), by=fixtures.ANN)
            )
            effect_dir.mark_launched(effect)
            after, note = effect_dir.finish(effect, _DONE, fixtures.ANN)
            assert (after.state, note) == ("done", "")

    return make_timer(run_effect)


def _measure_git_ledger(sizes: Sizes, device: Path) -> Row:
    def time_push() -> float:
        new = os.urandom(8).hex()  # An identical commit would not be pushed again.
        last = fixtures.run_git(device, "commit-tree", EMPTY_TREE, "-p", "HEAD", "-m", new)
        argv = ("push", "--quiet", "origin", f"+{last}:refs/heads/bare")
        return make_timer(lambda: fixtures.run_git(device, *argv))()

    with open_space(device) as space:
        measured, bare = measure_alternately(sizes.effects, make_effect_timer(space), time_push)
    return Row(
        label="an effect through a git remote",
        measured=measured,
        baseline=bare,
        baseline_label="one `git push` of an empty commit",
        goals=(Goal(limit=2.5),),
    )


def _measure_etcd_ledger(sizes: Sizes, device: Path, address: str) -> Row:
    with open_space(device) as space:
        measured, bare = measure_alternately(
            sizes.effects, make_effect_timer(space), _make_etcd_baseline(address)
        )
    return Row(
        label="an effect through etcd",
        measured=measured,
        baseline=bare,
        baseline_label="two transactions of a plain client",
        goals=(Goal(limit=1.5),),
    )


def _make_etcd_baseline(address: str) -> Timer:
    """Return a function that times creating and updating a key through the ledger's gateway."""
    connection, numbers = http.client.HTTPConnection(urlsplit(address).netloc), count()
    value = b64encode(
        effects.encode_effect(
            effects.build_next_attempt(
                None,
                command_digest="x" * 32,
                run="x" * 16,
                runner="x" * 32,
                by="x" * 36,
                now_ms=1,
                limit_s=0,
            )
        )
    ).decode()

    def run_transaction(key: str, compare: dict[str, str]) -> None:
        put = {"request_put": {"key": key, "value": value}}
        request_body = msgspec.json.encode({"compare": [{"key": key, **compare}], "success": [put]})
        connection.request("POST", "/v3/kv/txn", request_body)
        assert b'"succeeded":true' in connection.getresponse().read()

    def create_and_update() -> None:
        key = b64encode(b"bare-%d" % next(numbers)).decode()
        run_transaction(key, {"target": "CREATE", "create_revision": "0"})
        run_transaction(key, {"target": "VALUE", "value": value})

    return make_timer(create_and_update)


def _measure_repeat(sizes: Sizes, device: Path) -> Row:
    """Measure `waggle once` for an effect that is already done."""
    once = (commands.WAGGLE, "once", "greeting", "--", "echo", "hello")
    fact_get = (commands.WAGGLE, "fact", "get", "greeting")
    commands.run_process((commands.WAGGLE, "fact", "add", "greeting", "is", "hello"), device)

    def make_runner(argv: tuple[str | Path, ...]) -> Callable[[], object]:
        return lambda: _expect_hello(commands.run_process(argv, device).stdout)

    make_runner(once)()
    measured, fact = measure_alternately(
        sizes.commands, make_timer(make_runner(once)), make_timer(make_runner(fact_get))
    )
    return Row(
        label="`waggle once` for a completed effect, which prints its recorded output",
        measured=measured,
        baseline=fact,
        baseline_label="`waggle fact get`",
    )


def _expect_hello(text: str) -> None:
    assert "hello" in text, text


if __name__ == "__main__":
    (ROOT / "build").mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="bench-", dir=ROOT / "build") as name:
        fixtures.isolate_environment(Path(name))
        print("\n".join(measure(FULL, Path(name)).format_markdown()))
