"""The text that an agent gets about its draft."""

from tests.support.testrunner.sample_projects import write_project

from waggle.interfaces.diagnostics.draft_feedback import format_result
from waggle.interfaces.diagnostics.draft_rounds import DraftRound
from waggle.interfaces.diagnostics.drafts import build_round_prompt, describe_outcome
from waggle.interfaces.diagnostics.findings import make_error, make_ok
from waggle.testrunner.discovery.ci_coverage import CheckSettings
from waggle.testrunner.discovery.proposal import propose_tests
from waggle.testrunner.ecosystems.project_files import Project

WORKFLOW = """\
on: push
jobs:
  ci:
    steps:
      - {name: Types, run: mypy, continue-on-error: true}
      - {name: Script, run: print(1), shell: python}
"""


def test_prompt_keeps_its_words_where_the_user_gets_others(tmp_path):
    project = Project(write_project(tmp_path, {".github/workflows/ci.yml": WORKFLOW}), {})
    checks = propose_tests(project, [], CheckSettings(tests=("true",)), 16).checks
    draft_round = DraftRound(draft="tests = []", content=b"tests = []", unrun=tuple(checks))
    prompt = build_round_prompt([draft_round], None)
    assert "Round 1: it passed, but does not settle ci.yml/ci/Types" in prompt
    assert "note: CI may ignore its failure\n" in prompt
    assert "not read: its shell is python\n" in prompt
    assert "steps of your CI: ci.yml/ci/Types" in describe_outcome(draft_round)


def test_an_error_comes_before_the_findings_that_are_fine():
    findings = [make_ok("ci", "lint is run"), make_error("tests", "pytest fails", "Fix it.")]
    lines = format_result(findings, failing=(), unrun=()).splitlines()
    assert [line.split(maxsplit=1) for line in lines] == [
        ["error", "pytest fails"],
        ["ok", "lint is run"],
    ]
