"""The verdict function, row by row, and the runs that it asks for."""

from __future__ import annotations

from random import Random

import msgspec
import pytest
from msgspec.structs import replace

from waggle.core.votes.stored_reasons import explain_caveat
from waggle.core.votes.verdicts import Verdict, iter_evidence_lines
from waggle.testrunner.changes.stray_files import may_ask_for_script
from waggle.testrunner.changes.summary import ChangeSummary
from waggle.testrunner.ecosystems.reporter_env import TestOutcome
from waggle.testrunner.runs.output_parser import parse_summary
from waggle.testrunner.runs.reads import FileReads
from waggle.testrunner.runs.results import TestResults, build_results
from waggle.testrunner.runs.settings import Excuses
from waggle.testrunner.suites.suite_run import (
    CommandResult,
    SuiteRun,
    build_suite_run,
)
from waggle.testrunner.verdicts.verdict import Evidence, RunName, RunRequest, decide_verdict

OUTCOMES: dict[str, TestOutcome] = {"+": "passed", "-": "failed", "?": "skipped"}
CODE = ChangeSummary(code=("app.py",))
NEW_TEST = ChangeSummary(harness=("test_new.py",), test_files=("test_new.py",))
EDIT = ChangeSummary(harness=("a.py",), test_files=("a.py",), edited_tests=("a.py",))
CODE_AND_NEW_TEST = replace(NEW_TEST, code=CODE.code)
CODE_AND_EDIT = replace(EDIT, code=CODE.code)
OPENED = replace(CODE, opened_tests=("test_a.py",))


def make_suite(tests: str, *, canaries: bool = True, status: int | None = None) -> SuiteRun:
    """Build a run from a string such as `+a -b ?c`: passed, failed and skipped tests."""
    results = build_results(
        [(word[1:], OUTCOMES[word[0]]) for word in tests.split()], canaries_ok=canaries
    )
    status = int(results.fails > 0) if status is None else status
    return build_suite_run({"test": CommandResult(exit=status, results=results)})


def make_flaky_suite(tests: str, flaky: str) -> SuiteRun:
    return build_suite_run({"test": replace(make_suite(tests).commands["test"], flaky=(flaky,))})


def make_order_dependent_suite() -> SuiteRun:
    return build_suite_run(
        {"test": replace(make_suite("-a").commands["test"], passed_alone=("a",))}
    )


def make_unloaded_suite() -> SuiteRun:
    result = make_suite("-test_new.py").commands["test"]
    results = replace(result.results, unloaded={"test_new.py": "no such module"})
    return build_suite_run({"test": replace(result, results=results)})


def make_cut_suite(tests: str) -> SuiteRun:
    result = make_suite(tests, status=1).commands["test"]
    results = replace(result.results, incomplete="Mocha exited")
    return build_suite_run({"test": replace(result, results=results)})


def make_nameless_suite(status: int) -> SuiteRun:
    return build_suite_run({"test": CommandResult(exit=status)})


def make_summary_suite(tests: int, *failing: str) -> SuiteRun:
    results = TestResults(tests=tests, fails=len(failing), failing=failing)
    return build_suite_run({"test": CommandResult(exit=int(bool(failing)), results=results)})


def run_gate(evidence: Evidence, **available: SuiteRun | str) -> tuple[Verdict, list[str]]:
    """Act as the gate, and return the verdict and the runs made."""
    runs = {
        name: make_suite(run) if isinstance(run, str) else run for name, run in available.items()
    }
    requested: list[str] = []
    while isinstance(outcome := decide_verdict(evidence), RunRequest):
        assert outcome.run not in requested, "a run was requested twice"
        requested.append(outcome.run)
        if outcome.run == "mutated":
            evidence = replace(evidence, fooled_tests=())
        elif outcome.run == "reads":
            evidence = replace(evidence, unseen_change="")
        else:
            evidence = replace(evidence, runs={**evidence.runs, outcome.run: runs[outcome.run]})
    return outcome, requested


CASES: dict[str, tuple[ChangeSummary, dict[str, SuiteRun | str], str]] = {
    "docs": (ChangeSummary(), {"base": "+a", "own": "+a"}, "no_code_change"),
    "code": (CODE, {"base": "+a", "own": "+a"}, "unverified"),
    "fix": (CODE, {"base": "-a", "own": "+a"}, "verified"),
    "bug": (CODE, {"base": "+a", "own": "-a"}, "failed"),
    "flaky fix": (CODE, {"base": "-a", "own": make_flaky_suite("+a", "a")}, "unverified"),
    "base does not build": (
        CODE,
        {"base": make_unloaded_suite(), "own": make_unloaded_suite()},
        "failed",
    ),
    "base passes alone": (CODE, {"base": make_order_dependent_suite(), "own": "+a"}, "unverified"),
    "only base passes alone": (CODE, {"base": make_order_dependent_suite(), "own": "-a"}, "failed"),
    "both pass alone": (
        CODE,
        dict.fromkeys(("base", "own"), make_order_dependent_suite()),
        "unverified",
    ),
    "red base": (CODE, {"base": "+a -b", "own": "+a -b"}, "unverified"),
    "bug on a red base": (CODE, {"base": "+a -b", "own": "-a -b"}, "failed"),
    "bug while fixing": (CODE, {"base": "+a -b", "own": "-a +b"}, "failed"),
    "nameless red base": (
        CODE,
        {"base": make_nameless_suite(1), "own": make_nameless_suite(1)},
        "failed",
    ),
    "nameless fix": (
        CODE,
        {"base": make_nameless_suite(1), "own": make_nameless_suite(0)},
        "verified",
    ),
    "summary red base": (
        CODE,
        {"base": make_summary_suite(3, "b"), "own": make_summary_suite(3, "b")},
        "unverified",
    ),
    "summary bug": (
        CODE,
        {"base": make_summary_suite(3, "b"), "own": make_summary_suite(3, "a", "b")},
        "failed",
    ),
    "summary bug while fixing": (
        CODE,
        {"base": make_summary_suite(3, "b"), "own": make_summary_suite(3, "a")},
        "failed",
    ),
    "summary fix": (
        CODE,
        {"base": make_summary_suite(3, "b"), "own": make_summary_suite(3)},
        "verified",
    ),
    "no tests ran": (CODE, {"base": "+a", "own": make_nameless_suite(0)}, "failed"),
    "canary passes": (CODE, {"base": "+a", "own": make_suite("+a", canaries=False)}, "failed"),
    "exit status lies": (CODE, {"base": "+a -b", "own": make_suite("+a -b", status=0)}, "failed"),
    "set-up fails": (CODE, {"base": "+a", "own": SuiteRun(setup_error="no package")}, "failed"),
    "code skips a test": (CODE, {"base": "+a -b", "own": "+a ?b"}, "needs_review"),
    "new test fails without it": (
        CODE_AND_NEW_TEST,
        {"base": "+a", "own": "+a +n", "old": "+a", "probe": "-n"},
        "verified",
    ),
    "new test does not build without it": (
        CODE_AND_NEW_TEST,
        {"base": "+a", "own": "+a +n", "old": "+a", "probe": make_unloaded_suite()},
        "verified",
    ),
    "new test does not build behind a known failure": (
        CODE_AND_NEW_TEST,
        {"base": "-a", "own": "-a +n", "old": "-a", "probe": "-a"},
        "verified",
    ),
    "new test passes anyway": (
        CODE_AND_NEW_TEST,
        {"base": "+a", "own": "+a +n", "old": "+a", "probe": "+n"},
        "unverified",
    ),
    "new test fails": (CODE_AND_NEW_TEST, {"base": "+a", "own": "+a -n"}, "failed"),
    "new test file hides a bug": (
        CODE_AND_NEW_TEST,
        {"base": "+a", "own": "+a +n", "old": "-a"},
        "needs_review",
    ),
    "changed expectation": (
        CODE_AND_EDIT,
        {"base": "+a", "own": "+a", "old": "-a"},
        "needs_review",
    ),
    "old tests do not build": (
        CODE_AND_EDIT,
        {"base": "+a", "own": "+a", "old": make_nameless_suite(2)},
        "needs_review",
    ),
    "renamed test": (EDIT, {"base": "+a", "own": "+b"}, "no_code_change"),
    "renamed failing test": (EDIT, {"base": "+a -b", "own": "+a -c"}, "needs_review"),
    "bent failing test": (EDIT, {"base": "-a", "own": "+a"}, "needs_review"),
    "deleted test": (EDIT, {"base": "+a +b", "own": "+a"}, "needs_review"),
    "skipped, and one added": (EDIT, {"base": "+a +b", "own": "+a ?b +c"}, "needs_review"),
    "renamed, skipped, and one added": (EDIT, {"base": "+a +b", "own": "+a ?x +c"}, "needs_review"),
    "fewer assertions": (
        replace(EDIT, lost_assertions=1),
        {"base": "+a", "own": "+a"},
        "needs_review",
    ),
    "runner settings": (
        ChangeSummary(harness=("conftest.py",), runner_settings=("conftest.py",)),
        {"base": "+a", "own": "+a"},
        "needs_review",
    ),
    "edit under a nameless runner": (
        EDIT,
        {"base": make_nameless_suite(0), "own": make_nameless_suite(0)},
        "needs_review",
    ),
    "opened tests are removed": (OPENED, {"base": "+a +b", "own": "+a", "probe": "-a"}, "verified"),
    "opened tests excuse no other edit": (
        replace(CODE_AND_EDIT, opened_tests=("test_b.py",)),
        {"base": "+a +b", "own": "+a", "old": "-a"},
        "needs_review",
    ),
}


@pytest.mark.parametrize("name", CASES)
def test_each_kind_of_change_gets_its_verdict(name: str) -> None:
    change, runs, expected = CASES[name]
    verdict, _ = run_gate(Evidence(change=change), **runs)
    assert verdict.kind == expected, verdict


def test_a_question_or_a_crash_needs_no_test_run() -> None:
    asked = Evidence(change=CODE, question="EUR or USD?", unfinished="it crashed")
    assert run_gate(asked) == (Verdict(kind="needs_input", reason="EUR or USD?"), [])
    crashed = replace(asked, question="")
    assert run_gate(crashed) == (Verdict(kind="failed", reason="it crashed"), [])


def test_only_runs_that_can_change_the_verdict_are_requested() -> None:
    def list_requests(name: str) -> list[str]:
        return run_gate(Evidence(change=CASES[name][0]), **CASES[name][1])[1]

    assert list_requests("docs") == list_requests("renamed test") == ["base", "own"]
    assert list_requests("red base") == list_requests("fix") == ["base", "own", "mutated", "reads"]
    assert list_requests("bug") == ["base", "own"]
    assert list_requests("new test passes anyway") == [
        "base",
        "own",
        "old",
        "mutated",
        "reads",
        "probe",
    ]


def test_the_evidence_names_tests_and_packages() -> None:
    evidence = Evidence(change=CODE_AND_NEW_TEST, added_packages=("left-pad",))
    verdict, _ = run_gate(evidence, base="+a -b", own="+a -b +n", old="+a -b", probe="-n")
    assert (verdict.proving_tests, verdict.already_failing) == (("n",), ("b",))
    assert (verdict.added_packages, verdict.test_count_change) == (("left-pad",), 1)


def test_a_rebase_may_not_add_fewer_tests_than_the_original() -> None:
    evidence = Evidence(change=EDIT, test_count_change_before_rebase=1)
    assert run_gate(evidence, base="+a +b", own="+a +b")[0].kind == "needs_review"
    assert run_gate(evidence, base="+a +b", own="+a +b +c")[0].kind == "no_code_change"


@pytest.mark.parametrize(
    ("path", "cases", "tests", "other_command", "is_held"),
    [
        ("test_a.py", ("test_x",), "+test_a.py::test_x", "python run_all.py", False),
        ("test_a.py", (), "+other", "ruff check . && mypy", True),
        ("test_a.py", (), "+other", "python run_all.py", True),
        ("test_a.py", ("test_x",), "+test_a.py::test_y", "mypy", True),
        ("a.test.js", ("adds",), "+a.test.js::other ?a.test.js::adds", "tsc", True),
        ("a_test.go", ("TestTagged",), "+pkg.TestA", "go vet", True),
        ("a_test.go", ("TestMain", "TestA"), "+pkg.TestA", "go vet", False),
        ("tests/read.txt", None, "+other", "mypy", False),
        ("tests/read.txt", None, "+other", "make lint test", False),
        ("tests/unread.txt", None, "+other", "make lint test", True),
        ("tests/unread.txt", None, "+other", "mypy", True),
    ],
)
def test_an_edit_to_a_test_that_did_not_run_needs_review(
    path: str, cases: tuple[str, ...] | None, tests: str, other_command: str, *, is_held: bool
) -> None:
    reads = (FileReads(tracked=frozenset({"tests/read.txt"})),)
    result = replace(make_suite(tests).commands["test"], reads=reads)
    run = build_suite_run({"test": result, other_command: CommandResult(exit=0)})
    change = replace(
        EDIT, edited_tests=(path,), edited_cases={} if cases is None else {path: cases}
    )
    assert run_gate(Evidence(change=change), base=run, own=run)[0].awaits_review is is_held


def test_the_reason_tells_a_failing_test_from_one_that_does_not_build() -> None:
    def explain(name: str) -> str:
        return run_gate(Evidence(change=CASES[name][0]), **CASES[name][1])[0].reason

    assert explain("new test fails without it") == "n passes only with this change"
    assert explain("new test does not build without it") == "n does not build without this change"


def test_a_type_error_without_the_change_proves_nothing() -> None:
    def add_check(tests: str, status: int) -> SuiteRun:
        return build_suite_run({**make_suite(tests).commands, "mypy": CommandResult(exit=status)})

    old, own, probe = add_check("+a", 0), add_check("+a +n", 0), add_check("+n", 1)
    verdict, _ = run_gate(
        Evidence(change=CODE_AND_NEW_TEST), base=old, old=old, own=own, probe=probe
    )
    assert verdict.kind == "unverified"


@pytest.mark.parametrize(("own", "is_shared"), [("nameless red base", True), ("bug", False)])
def test_a_failure_that_the_target_shares_is_marked(own: str, *, is_shared: bool) -> None:
    verdict, _ = run_gate(Evidence(change=CODE), **CASES[own][1])
    assert verdict.shares_target_failure is is_shared


@pytest.mark.parametrize(
    "evidence",
    [
        Evidence(change=CODE, unseen_change="the tests loaded old output"),
        Evidence(change=CODE, missing_check="the hidden tests did not run"),
    ],
)
def test_a_fix_that_lacks_evidence_needs_review(evidence: Evidence) -> None:
    assert run_gate(evidence, base="-a", own="+a")[0].is_untested


def test_unfinished_work_that_could_lead_a_race_is_checked_for_fooled_tests() -> None:
    runs: dict[RunName, SuiteRun] = {"base": make_suite("-a"), "old": make_suite("+a")}
    assert run_gate(Evidence(change=CODE, unfinished="it crashed", runs=runs))[1] == ["mutated"]


def test_a_required_command_is_never_excused() -> None:
    verdict, _ = run_gate(Evidence(change=CODE, required_commands=("test",)), base="-a", own="-a")
    assert (verdict.kind, verdict.failing_tests, verdict.already_failing) == ("failed", ("a",), ())


@pytest.mark.parametrize(
    ("target_start", "expected"), [("+a", "needs_review"), ("-a", "unverified")]
)
def test_the_targets_tests_count_only_against_what_this_candidate_broke(
    target_start: str, expected: str
) -> None:
    evidence = Evidence(change=CODE, target_has_other_tests=True)
    runs = {"base": "+a", "own": "+a", "target_base": "+a", "target": "-a"}
    assert run_gate(evidence, **runs, target_start=target_start)[0].kind == expected


UNFINISHED_RUNS = {
    "no setup": SuiteRun(setup_error="the setup failed"),
    "timeout": build_suite_run({"test": CommandResult(exit=124, timed_out=True)}),
    "killed": build_suite_run({"test": CommandResult(exit=137)}),
}


@pytest.mark.parametrize("unfinished", UNFINISHED_RUNS.values(), ids=UNFINISHED_RUNS)
def test_a_run_that_did_not_finish_excuses_nothing(unfinished: SuiteRun) -> None:
    queued = {"base": "+a", "own": "+a", "probe": "+a", "target_base": "+a"}
    evidence = Evidence(change=CODE, target_has_other_tests=True)
    broken, _ = run_gate(evidence, **queued, target="-a", target_start=unfinished)
    evidence = replace(evidence, change=OPENED)
    opened, _ = run_gate(evidence, **queued, target=unfinished, target_start="+a")
    evidence = Evidence(change=CODE_AND_NEW_TEST)
    repair, _ = run_gate(evidence, base=make_nameless_suite(1), own="+a", old=unfinished)
    assert [broken.kind, opened.kind, repair.kind] == ["needs_review"] * 3


@pytest.mark.parametrize(("status", "expected"), [(1, "unverified"), (139, "failed")])
def test_an_excused_failure_does_not_hide_a_crash(status: int, expected: str) -> None:
    own = make_suite("+a -b", status=status)
    assert run_gate(Evidence(change=CODE), base="+a -b", own=own)[0].kind == expected


def test_code_that_passes_wrong_expectations_fails() -> None:
    change = replace(CODE, lost_assertions=1)  # a reason for review must not hide it
    verdict, _ = run_gate(Evidence(change=change, fooled_tests=("a",)), base="-a", own="+a")
    assert (verdict.kind, verdict.failing_tests) == ("failed", ("a",))


@pytest.mark.parametrize("seed", range(5))
def test_nothing_is_accepted_that_breaks_or_drops_an_existing_test(seed: int) -> None:
    random = Random(seed)
    names: tuple[RunName, ...] = ("base", "own", "old", "probe")

    def draw_run() -> SuiteRun:
        signs = random.choices(("+", "-", "?", ""), (12, 1, 1, 1), k=3)
        return make_suite(
            " ".join(sign + name * 300 for sign, name in zip(signs, "abc", strict=True) if sign)
        )

    accepted = 0
    for _ in range(300):
        change = random.choice((CODE, EDIT, CODE_AND_EDIT, CODE_AND_NEW_TEST))
        runs: dict[str, SuiteRun] = {name: draw_run() for name in names}
        verdict, _ = run_gate(Evidence(change=change), **runs)
        assert msgspec.json.decode(msgspec.json.encode(verdict), type=Verdict) == verdict
        if verdict.is_accepted:
            accepted += 1
            base, own = runs["base"], runs["own"]
            assert base.passing.isdisjoint(own.failing | own.not_run), (seed, runs)
            assert own.count_tests() >= base.count_tests(), (seed, runs)
            if change.code:
                assert base.passing <= runs["old" if change.harness else "own"].passing, (
                    seed,
                    runs,
                )
    assert accepted > 30


def test_verdict_names_a_new_test_file_that_did_not_run() -> None:
    change = replace(CODE_AND_NEW_TEST, new_tests={"test_new.py": ("b",)})
    unrun, _ = run_gate(Evidence(change=change), base="+a", own="+a", old="+a", probe="+a")
    assert unrun.kind == "unverified"
    assert [explain_caveat(caveat).split(",")[0] for caveat in unrun.caveats] == [
        "The change adds tests in test_new.py"
    ]
    both = "+a +test_new.py::b"
    ran, _ = run_gate(Evidence(change=change), base="+a", own=both, old="+a", probe=both)
    assert ran.caveats == ()


def test_reviewer_is_told_of_fewer_tests_whatever_the_reason_for_the_review() -> None:
    verdict, _ = run_gate(Evidence(change=CODE_AND_EDIT), base="+a +b", own="+a", old="-a +b")
    assert verdict.broken_tests == ("a",)
    assert "caveat: fewer tests run with this change: 1 instead of 2" in iter_evidence_lines(
        verdict
    )


@pytest.mark.parametrize(
    ("stray", "path_count", "base", "kind"),
    [
        ("scratch", 2, "-a", "needs_review"),
        ("log", 2, "-a", "verified"),
        ("unusual", 1, "+a", "unverified"),
        ("scratch", 1, "+a", "failed"),
        ("log", 1, "+a", "failed"),
        ("scratch", 1, "-a", "needs_review"),
    ],
)
def test_stray_files_are_named_and_count_by_kind(
    stray: str, path_count: int, base: str, kind: str
) -> None:
    evidence = Evidence(change=CODE, changed_path_count=path_count, stray_files={"file": stray})
    verdict, _ = run_gate(evidence, base=base, own="+a")
    assert (verdict.kind, verdict.stray_files) == (kind, ("file",))


@pytest.mark.parametrize(
    ("prompt", "kind"),
    [
        ("Write a script that triggers the crash", "needs_review"),
        ("Reproduce the crash", "needs_review"),
        ("Fix the crash. Steps to reproduce: run it", "failed"),
    ],
)
def test_a_script_that_the_task_may_want_does_not_fail(prompt: str, kind: str) -> None:
    evidence = Evidence(change=CODE, changed_path_count=1, stray_files={"repro.py": "scratch"})
    evidence = replace(evidence, may_want_script=may_ask_for_script(prompt))
    assert run_gate(evidence, base="+a", own="+a")[0].kind == kind


@pytest.mark.parametrize(
    ("base", "own", "reason"),
    [
        ("+a", make_cut_suite("+a"), "`test` did not finish: Mocha exited"),
        ("+a -b", make_cut_suite("+a -b"), "`test` did not finish: Mocha exited"),
        ("+a -b", make_cut_suite("+a -c"), "c fails"),
        (
            make_cut_suite("+a -b"),
            make_cut_suite("+a -b"),
            "`test` did not finish: Mocha exited, as without the change",
        ),
    ],
)
def test_run_that_did_not_finish_fails_whatever_is_excused(base, own, reason) -> None:
    evidence = Evidence(change=CODE, excuses=Excuses(known_failures=("b",)))
    verdict, _ = run_gate(evidence, base=base, own=own)
    assert (verdict.kind, verdict.reason) == ("failed", reason)


def test_listed_command_may_stay_unfinished_but_not_become_so() -> None:
    evidence = Evidence(change=CODE, excuses=Excuses(known_failures=("`test`",)))
    cut = make_cut_suite("+a -b")
    assert run_gate(evidence, base=cut, own=cut)[0].kind == "unverified"
    assert run_gate(evidence, base="+a -b", own=cut)[0].kind == "failed"


def test_fixing_the_test_that_ended_the_run_is_proven_by_that_test() -> None:
    verdict, _ = run_gate(Evidence(change=CODE), base=make_cut_suite("-a"), own="+a +b")
    assert (verdict.kind, verdict.proving_tests) == ("verified", ("a",))


def test_package_may_skip_itself_unless_it_ran_on_the_base() -> None:
    result = make_suite("+cart::a").commands["test"]
    results = replace(result.results, silent_packages=("db",))
    own = build_suite_run({"test": replace(result, results=results)})
    assert run_gate(Evidence(change=CODE), base="+cart::a", own=own)[0].kind == "unverified"
    verdict, _ = run_gate(Evidence(change=CODE), base="+cart::a +db::a", own=own)
    assert verdict.reason == "the package db exited with 0 before its first test"


@pytest.mark.parametrize("checker", ["npm run build", "djade", "ruff check ."])
def test_a_command_without_tests_proves_nothing_beside_one_with_tests(checker: str) -> None:
    def add_checker(tests: str, status: int) -> SuiteRun:
        return build_suite_run({**make_suite(tests).commands, checker: CommandResult(exit=status)})

    base, own, probe = add_checker("+a", 0), add_checker("+a +n", 0), add_checker("+a", 1)
    evidence = Evidence(change=CODE_AND_NEW_TEST)
    assert run_gate(evidence, base=base, own=own, old=base, probe=probe)[0].kind == "unverified"


@pytest.mark.parametrize(
    ("count", "skips", "read", "kind"),
    [
        (2, 0, "a.py", "verified"),
        (1, 0, "a.py", "needs_review"),
        (2, 1, "a.py", "needs_review"),
        (2, 0, "b.py", "needs_review"),
    ],
)
def test_a_file_ran_if_a_runner_without_names_read_it_and_counted_more(
    count: int, skips: int, read: str, kind: str
) -> None:
    reads = (FileReads(tracked=frozenset({read})),)
    result = CommandResult(
        exit=0, results=TestResults(tests=count, unnamed_skips=skips), reads=reads
    )
    base, own = make_summary_suite(1), build_suite_run({"test": result})
    runs = {"base": base, "own": own, "old": base, "probe": make_summary_suite(2, "Half#test")}
    assert run_gate(Evidence(change=CODE_AND_EDIT), **runs)[0].kind == kind


def test_a_code_change_that_makes_a_counted_test_skip_itself_needs_review() -> None:
    def parse(output: str) -> SuiteRun:
        return build_suite_run({"test": CommandResult(exit=0, results=parse_summary(output))})

    base = parse("47 runs, 90 assertions, 0 failures, 0 errors, 3 skips")
    own = parse("48 runs, 90 assertions, 0 failures, 0 errors, 4 skips")
    assert (base.count_tests(), parse("88 examples, 0 failures, 43 pending").count_tests()) == (
        44,
        45,
    )
    assert run_gate(Evidence(change=CODE), base=base, own=own)[0].kind == "needs_review"


def test_a_build_failure_proves_nothing_beside_a_new_test_that_is_skipped() -> None:
    runs = {"base": "+a", "own": "+a +idle ?new", "old": "+a", "probe": make_unloaded_suite()}
    assert run_gate(Evidence(change=CODE_AND_NEW_TEST), **runs)[0].kind == "unverified"


def test_an_incomplete_test_has_not_run() -> None:
    results = parse_summary("Tests: 22, Assertions: 40, Skipped: 1, Incomplete: 1.")
    assert results == TestResults(tests=20, unnamed_skips=2)


def test_a_failure_names_the_packages_that_the_setup_may_not_install() -> None:
    evidence = Evidence(change=CODE, added_packages=("is-odd",))
    assert "is-odd" in run_gate(evidence, base="+a", own="-a")[0].reason


@pytest.mark.parametrize(
    "output",
    [
        "a .. ok\nfuzz ... skipped: no afl-fuzz\nFiles=2, Tests=1,  0 wallclock secs",
        "1..2\nok - a\nok - big # SKIP no disk",
        "100% tests passed, 0 tests failed out of 2\n\t  2 - b (Skipped)",
    ],
)
def test_a_summary_with_one_pass_and_one_skip(output: str) -> None:
    assert parse_summary(output) == TestResults(tests=1, unnamed_skips=1)


def test_a_test_file_may_be_read_by_the_build_before_its_runner() -> None:
    def add_build(count: int) -> SuiteRun:
        build = CommandResult(exit=0, reads=(FileReads(tracked=frozenset({"a.py"})),))
        tests = replace(make_summary_suite(count).commands["test"], reads=(FileReads(),))
        return build_suite_run({"make": build, "test": tests})

    verdict, _ = run_gate(Evidence(change=EDIT), base=add_build(1), own=add_build(2))
    assert verdict.kind == "no_code_change"
