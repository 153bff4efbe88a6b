"""The coordination benchmark: limiting cases, reproducible output and verified claims."""

from __future__ import annotations

import os
import random
import re
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

import msgspec
import pytest
from bench.coordination import article, outages
from bench.coordination.__main__ import MEASURED, OUT
from bench.coordination.attempts import draw_attempt_pool, read_recorded_attempts
from bench.coordination.figures import CHECKS, FULL, ROWS, Estimate, Simulations
from bench.coordination.protocols import APPEND, PBFT, RAFT, SERVER, TWO_PHASE
from bench.coordination.real import sum_by_offline_share
from bench.pages import read_results
from msgspec import structs

ROOT = Path(__file__).resolve().parents[3]
PROTOCOLS = [item for some in ROWS for item in some]


@pytest.fixture(scope="module")
def nights() -> Simulations:
    return Simulations(draw_attempt_pool(random.Random(7)), 8)


def test_protocols_are_equal_while_all_devices_are_online(nights: Simulations) -> None:
    for protocol in (item for item in PROTOCOLS if not item.merge_s):
        gain = nights.estimate_gain(FULL, structs.replace(FULL, protocol=protocol))
        assert abs(gain.mean) <= max(gain.half, 3), protocol.name


def test_larger_quorums_complete_less_work(nights: Simulations) -> None:
    correct_counts = [
        nights.estimate_correct(protocol=item, cut=0.35).mean
        for item in (APPEND, RAFT, PBFT, TWO_PHASE)
    ]
    assert correct_counts == sorted(correct_counts, reverse=True)


def test_perfect_tests_accept_no_wrong_candidate(nights: Simulations) -> None:
    assert nights.estimate_wrong(checks=CHECKS["perfect tests"]).mean == 0
    assert (
        nights.estimate_wrong(checks=CHECKS["none"]).mean
        > nights.estimate_correct(checks=CHECKS["none"]).mean
    )


def test_local_logs_give_no_gain_with_a_hosted_model(nights: Simulations) -> None:
    hosted = structs.replace(FULL, hosted=True, cut=0.35)
    gain = nights.estimate_gain(hosted, structs.replace(hosted, protocol=SERVER))
    assert abs(gain.mean) <= max(gain.half, 3)


def test_message_counts_and_quorums_for_five_devices() -> None:
    costs = {item.name: (item.messages(5), item.compute_quorum(5)) for item in PROTOCOLS}
    assert costs["Raft"] == (10, 3)
    assert costs["Paxos"] == (18, 3)
    assert costs["2PC"] == (18, 5)
    assert costs["3PC"] == (26, 5)
    assert costs["PBFT"] == (46, 4)


@pytest.mark.parametrize("seed", range(20))
def test_writable_intervals_match_pointwise_counting(seed: int) -> None:
    rng = random.Random(seed)
    online = [outages.draw_outages(rng, 0.3, 20_000) for _ in range(5)]
    server = outages.draw_outages(rng, 0.1, 20_000)
    for protocol in (SERVER, RAFT, PBFT, TWO_PHASE):
        writable = outages.compute_write_availability(protocol, online, server)
        for at in (rng.uniform(0, 20_000) for _ in range(50)):
            is_online = [outages.is_available(item, at) for item in online]
            enough = sum(is_online) >= protocol.compute_quorum(5)
            if protocol is SERVER:
                enough = outages.is_available(server, at)
            assert [outages.is_available(item, at) for item in writable] == [
                item and enough for item in is_online
            ]


def _simulate_work(spans: Sequence[float], at: float, seconds: int) -> float:
    while seconds:
        seconds -= outages.is_available(spans, at)
        at += 1
    return at


def test_work_pauses_while_a_device_is_offline() -> None:
    spans = [10.0, 20.0, 25.0, 40.0]
    for at in range(45):
        for seconds in range(1, 30):
            assert outages.find_finish_time(spans, at, seconds) == _simulate_work(
                spans, at, seconds
            )
    assert outages.find_next_available(spans, 12) == 20
    assert outages.find_last_available(spans, 12) == 10
    assert outages.find_last_available(spans, 22) == 22


def test_recorded_attempts_are_read_from_a_directory(tmp_path: Path) -> None:
    import gzip

    rows = ["task,agent,run,right,seconds", "a,ob1,r0,1,60", "a,ob1,r1,0,5000", "b,else,r0,1,9"]
    (tmp_path / "attempts.csv.gz").write_bytes(gzip.compress("\n".join(rows).encode()))
    assert read_recorded_attempts(tmp_path) == [[(True, 60.0), (False, 900.0)]]
    (tmp_path / "attempts.csv.gz").write_bytes(gzip.compress(rows[0].encode()))
    with pytest.raises(ValueError, match="no attempt of droid_gpt-5"):
        read_recorded_attempts(tmp_path)


def test_two_runs_write_the_same_bytes(tmp_path: Path) -> None:
    written = []
    for seed in ("1", "2"):
        out = tmp_path / seed / "BET.md"
        out.parent.mkdir()
        argv = [sys.executable, "-m", "bench", "coordination", "--nights", "2", "--out", str(out)]
        environ = {**os.environ, "PYTHONHASHSEED": seed}
        subprocess.run(argv, cwd=ROOT, env=environ, check=True, capture_output=True)
        written.append({item.name: item.read_bytes() for item in out.parent.iterdir()})
    assert written[0] == written[1]
    assert {*written[0]} == {"BET.md", "coordination-outages.svg", "coordination-checks.svg"}


def test_small_sample_never_replaces_the_report() -> None:
    argv = [sys.executable, "-m", "bench", "coordination", "--nights", "2"]
    process = subprocess.run(argv, cwd=ROOT, capture_output=True, text=True, check=False)
    assert process.returncode == 2
    assert "--out" in process.stderr


# --- claims in the text --------------------------------------------------------------------------


def _build_facts(**model: Estimate) -> article.Facts:
    return article.Facts(model=model, measured=article.Measured(), once={})


def test_false_claim_is_rejected() -> None:
    text = "{!cut_wins}Own logs win by {gain_20~}. More."
    good = {"gain_20": Estimate(9.0, 2.0), "gain_50": Estimate(30.0, 3.0)}
    assert (
        article.render_article(text, _build_facts(**good), {}, 100)
        == "Own logs win by 9 ± 2. More.\n"
    )
    for bad in (Estimate(1.0, 2.0), Estimate(-9.0, 2.0)):
        with pytest.raises(article.FalseClaimError, match=r"cut_wins.*Own logs win"):
            article.render_article(text, _build_facts(**{**good, "gain_20": bad}), {}, 100)


def test_every_claim_appears_in_the_text() -> None:
    text = article.TEXT.read_text("utf-8")
    assert {*re.findall(r"\{!(\w+)\}", text)} == {*article.CLAIMS}


def test_report_matches_its_template() -> None:
    text = re.sub(r"\{!\w+\}", "", article.TEXT.read_text("utf-8"))
    parts = re.split(r"\{(?:table: )?\w+~?\}", " ".join(text.split()))
    page = " ".join(read_results(OUT).split())
    assert re.fullmatch("(.+?)".join(map(re.escape, parts)), page), "run the benchmark again"


def test_real_measurements_still_agree_with_the_model() -> None:
    measured = msgspec.json.decode(MEASURED.read_bytes(), type=article.Measured)
    assert len(measured.real) >= 4
    assert all(abs(item.compute_deviation(0)) <= 1 for item in sum_by_offline_share(measured.real))


def test_effect_figures_are_read_from_their_report() -> None:
    figures = article.parse_effects_page(article.EFFECTS_PAGE.read_text("utf-8"))
    assert figures["effects"] == 1000
    assert figures["twice"] == 0
    assert 0 < figures["doubt"] < 1000
    with pytest.raises(ValueError, match="no figures"):
        article.parse_effects_page("nothing here")
