"""A failure of the target is excused only on evidence."""

from __future__ import annotations

import random
import tomllib

import msgspec
import pytest

from waggle.core.votes.verdicts import Names
from waggle.testrunner.runs.results import build_results
from waggle.testrunner.runs.settings import Excuses
from waggle.testrunner.suites import excuses
from waggle.testrunner.suites.suite_run import CommandResult, build_suite_run


@pytest.mark.parametrize("form", ["tests/{}.py::Case::{}", "tests.{}.Case.{} (rate=1.5)"])
@pytest.mark.parametrize(
    ("neighbors", "passed_earlier", "has_services", "has_sign", "is_excused"),
    [
        ("passed passed", False, False, False, True),
        ("passed", False, False, False, False),
        ("passed passed skipped", False, False, False, False),
        ("", False, False, False, False),
        ("passed passed", False, True, False, False),
        ("", True, True, False, True),
        ("passed passed", True, False, True, False),
    ],
)
def test_table_of_evidence(form, neighbors, passed_earlier, has_services, has_sign, is_excused):
    failing = form.format("cart", "red")
    outcomes = [(form.format("other", name), "passed") for name in "abcde"]
    outcomes += [(form.format("cart", index), item) for index, item in enumerate(neighbors.split())]
    results = build_results([*outcomes, (failing, "failed")], canaries_ok=True)
    found = excuses.find_failures_without_evidence(
        build_suite_run({"test": CommandResult(exit=1, results=results)}),
        {failing} if passed_earlier else set(),
        may_affect_single_tests=has_services,
        has_machine_sign=has_sign,
    )
    assert found == (set() if is_excused else {failing})


@pytest.mark.parametrize("seed", range(30))
def test_suggested_line_lists_every_failure_and_every_stored_entry(seed):
    rng = random.Random(seed)
    forms = [
        "app/[id]/{}.ts::a > {}",
        "tests.m{}.Case.test_{}",
        'say "{}" *{}?',
        "[" * 90 + "{}::{}",
    ]
    files = rng.choice([1, 4, 40])
    names = {rng.choice(forms).format(rng.randrange(files), n) for n in range(rng.randint(1, 60))}
    stored = msgspec.convert(excuses.condense_test_names(names), Names)
    listed = tomllib.loads(excuses.format_known_failures(["old"], names))["known_failures"]
    assert all(map(Excuses(known_failures=tuple(listed)).is_listed, ["old", *names, *stored]))
