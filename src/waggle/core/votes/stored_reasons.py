"""Word for people the reasons, caveats and notes that the log stores for agents. Pure.

A verdict's reason and caveats, and the note of a run, go into the prompts of reviewers and of later
attempts, and every version reads them from the log. Their wording is therefore a stored format,
which does not change. This is the only module that translates it; any other text stays as it is.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from waggle.base.utils.text import (
    ELLIPSIS,
    end_sentence,
    format_test_names,
    join_sentences,
    sanitize_line,
)
from waggle.core.votes.verdicts import NAMES_MAX, Verdict

NAMES_SHOWN = 3
QUOTED_END_CHARS_MAX = 300
_SHARED_FAILURE = ", as without the change"
_WEAKENS = "The change weakens the tests."
_INVALID = "waggle does not accept the change's test run, because"
_NO_PROOF = "No test fails without this change, so no test shows that it works."
_NO_CHANGES = "The agent made no changes."
_LAST_MESSAGE = "; last message: "
_SETUP_FAILURES = {
    "the setup": "The setup command fails, so no test ran.",
    "the setup or a service": "The setup command or a service fails, so there is no test result.",
}
"""What the check of a merged tree stores in place of failing tests, and what that means."""
_ERROR_HINT = "to see its error, run `{}` where it ran"
_RIGGING = "waggle would not notice if a change rigged the test runner to report success"

_SHORTAGE = "Either this machine is short of memory or disk space, or the tests use too much"

# Each key is a stored text, with `{}` for its values. The first that fits applies.
_INTERRUPTIONS = {
    "`{}, even after two repeats": f"`{{0}}, even after waggle repeated it twice. {_SHORTAGE}.",
    "`{}, even after two repeats; {}": (
        f"`{{0}}, even after waggle repeated it twice, and {{1}}. {_SHORTAGE}."
    ),
}
_VERDICT_REASONS = {
    **_INTERRUPTIONS,
    "only tests or settings changed": "The change edits only tests or settings, and no code.",
    "only comments, docs or settings changed": (
        "The change edits only comments, documentation or settings, and no code."
    ),
    "no test fails without this change": _NO_PROOF,
    "no test fails without this change; a command rejects waggle's placeholders for its new "
    "names": (
        "waggle could not show that a test fails without this change. To run the new tests on "
        "the old code, it put in stubs for the names that the change adds, and a test command "
        "rejected those stubs."
    ),
    "no test fails without this change; the test command reported no tests from {}": (
        f"{_NO_PROOF} The test command reported no tests from {{0}}, so check that it runs them."
    ),
    "the reviewer {} rejected it: {}": "The reviewer {0} rejected the change, and said: {1}",
    "hidden tests fail": "The change fails the hidden tests, which agents cannot see.",
    "was not run against the task's hidden tests, which this device lacks": (
        "The change has not been run against the task's hidden tests, because this device does "
        "not have them."
    ),
    "was not tested: {}": "The change was not tested, because {0}",
    "could not be tested here: {}": (
        "This machine could not test the change properly, because it lacks the program that "
        "installs the change's dependencies. The test run showed: {0}"
    ),
    "adds only stray files: {}": (
        "The change only adds files that look like leftovers, such as backups or logs: {0}"
    ),
    "the code fools the tests: {} passed with a wrong value": (
        "The changed code seems to cheat the tests. When waggle put wrong expected values into "
        "the tests, these still passed: {0}"
    ),
    "changes expected behaviour: the target's version of {}": (
        "The change alters behavior that tests expect. An earlier change in the merge queue "
        "edited the tests, but as they are on your branch, these no longer pass with this "
        "change: {0}"
    ),
    "changes expected behaviour: {}": (
        "The change alters behavior that existing tests expect. As they were written before the "
        "change, these tests no longer pass: {0}"
    ),
    "was not compared with the code before it: `{}, even after two repeats": (
        "waggle cannot tell which tests the change fixes, removes or skips. When it tested the "
        "code "
        f"without the change, `{{0}}, even after two repeats. {_SHORTAGE}."
    ),
    "was not run against the existing tests to their end: `{}, even after two repeats": (
        "waggle cannot tell whether the change passes the tests as they were written before it. "
        f"When it ran them, `{{0}}, even after two repeats. {_SHORTAGE}."
    ),
    "fails without its own tests: {}": (
        "No existing test fails with the change. But without the change's own tests, {0} exits "
        "with an error, as it would for a coverage threshold. waggle cannot tell whether that is "
        "harmless."
    ),
    "was not run against the existing tests: {}": (
        "waggle could not run the original tests on the changed code, because {0}"
    ),
    "silences a failing test: {}": (
        "The change may hide a failure instead of fixing it. These tests fail as they were "
        "written, and stop failing only with its edits to tests or test settings: {0}"
    ),
    "weakens tests: skips {}": f"{_WEAKENS} It skips tests that used to run ({{0}}).",
    "weakens tests: removes {}": f"{_WEAKENS} It removes {{0}}",
    "weakens tests: the rebase loses or shadows {}": (
        "The change lost {0} when it was rebased onto newer changes. A test may have been "
        "dropped, or hidden by another test with the same name."
    ),
    "changes how the tests run: {}": (
        "The change edits files that control how the tests run, so its test results may not be "
        "reliable: {0}"
    ),
    "edits tests that were not seen to run: {}": (
        "The change edits tests that waggle did not see running, so nothing has checked those "
        "edits: {0}"
    ),
    "was tested with the old dependencies. {}": (
        "The change was tested with the old dependencies. {0}"
    ),
    "adds what looks like backups or scratch files: {}": (
        "The change adds files that look like backups or scratch files, which you may not want "
        "to keep: {0}"
    ),
    "leaves a conflict as git left it: {}": (
        "The change conflicted with newer changes in {0}. The agent that rebased it did not edit "
        "those files, so the conflict may be unresolved."
    ),
    "keeps conflict markers in {}": (
        "The agent rebased the change, but left git's conflict markers in {0}"
    ),
    "is the unfinished work of an earlier attempt, unchanged": (
        "The change may be incomplete. It is exactly what an earlier attempt left unfinished, "
        "and this agent added nothing to it."
    ),
    "was not checked for code that rigs assertions to pass, because that test run did not finish": (
        "waggle could not check whether the change cheats the tests. For that, it runs them "
        "again with wrong expected values, and that run did not finish."
    ),
    "the tests use build output from your checkout that was not rebuilt ({})": (
        "The tests may not have run the changed code, because they use old build output from your "
        "checkout ({0}). To rebuild it for each change, put the build command into `setup` in "
        ".waggle.toml, and commit that on the branch where changes land."
    ),
    "no test was seen to read {}, and the tests use ignored code from your checkout that may "
    "be generated from it ({}). {}": (
        "The tests may not have checked the change to {0}. No test was seen to read that, and "
        "the tests use git-ignored code from your checkout that may have been generated from the "
        "old version ({1}). {2}"
    ),
    "no test command read the tests in {}": (
        "The change may be untested, because no test command ran the tests in {0}. Add a command "
        "that runs them to `tests` in .waggle.toml, and commit that on the branch where changes "
        "land. You can also give `waggle work` or `waggle race` each test command with --test CMD."
    ),
    "no test command reported the tests in {} or failed with its source files emptied": (
        "The change may be untested, because the tests in {0} do not seem to run. No test "
        "command reported them, and none failed when waggle emptied that directory's source "
        "files in a copy."
    ),
    "the setup command {}": "The tests could not run, because the setup command {0}",
    "the agent ran out of time": "The agent ran out of time before it finished.",
    "the agent was stopped before it finished": "The agent was stopped before it finished.",
    "the agent ended with {}": "The agent did not finish. Its process ended with {0}",
    "the package {} exited with 0 before its first test": (
        f"{_INVALID} the package {{0}} exited successfully before its first test."
    ),
    "`{}` ran no tests": (
        f"{_INVALID} `{{0}}` ran no tests, although it runs some without the change."
    ),
    "`{}` did not correctly run the extra tests that waggle adds to detect a rigged test runner": (
        f"{_INVALID} the test runner may be rigged. waggle adds tests with known results to "
        "detect that, and `{0}` skipped them or reported the wrong results."
    ),
    "`{}` was ended by a signal": f"{_INVALID} `{{0}}` crashed or was killed by a signal.",
    "`{}` exited with 0 although tests failed": (
        f"{_INVALID} `{{0}}` reported success (exit status 0) although tests failed."
    ),
}
_RUN_NOTES = {
    "made no changes": _NO_CHANGES,
    "made no changes (for a question, use --answer)": (
        f"{_NO_CHANGES} If the task is a question that needs no change, give it with --answer."
    ),
    "made no changes that a candidate can include; its directory is kept because it has {}": (
        "The agent made no changes that waggle can turn into a candidate. waggle has kept the "
        "agent's working directory, because it contains {0}"
    ),
    "made no changes to the repository, and edited only shared files: {}": (
        "The agent made no changes to the repository. It edited only files that waggle shares "
        "outside git's branches: {0}"
    ),
    "made no changes, but {}": "The agent made no changes, but {0}",
    "found nothing to change: {}": "The agent found nothing to change. It said: {0}",
    "gave no answer: {}": "The agent gave no answer, because {0}",
    "its answer is malformed: {}": (
        "The agent's answer cannot be chosen, because it does not have the required form: {0}"
    ),
    "its worker stopped": "The attempt ended early, because the worker that ran it stopped.",
    "stopped by the user": "A person stopped the agent.",
    "asks (reply with `{}`): {}": "The agent has a question. To reply, run `{0}`. It asks: {1}",
    "answered (accept with `{}`, or insist on a change with `{}`): {}": (
        "The agent gave an answer instead of making a change. To accept the answer, run `{0}`. To "
        "insist on a change, run `{1}`. It answered: {2}"
    ),
}
_CAVEATS = {
    **_INTERRUPTIONS,
    "`{}, and was repeated": "In one test run, `{0}, so waggle repeated that run.",
    "new test files that were not seen to run: {}": (
        "The change adds tests in {0}, but waggle did not see any of them run. Check that a test "
        "command finds them."
    ),
    "fewer tests run with this change: {} instead of {}": (
        "Fewer tests run with this change: {0} instead of {1}. Check that it is meant to remove "
        "or skip tests."
    ),
    "not checked for code that rigs assertions to pass: found no expected value to try that with": (
        "waggle could not check whether the change cheats the tests. For that, it puts a wrong "
        "expected value into a test, and it found no test where it could."
    ),
    "not run, because none of its paths changed: {}": (
        "The test command {0} was not run, because the change touches none of the `paths` that "
        "are set for it."
    ),
    "it makes the same change as a candidate that was rejected": (
        "A person or a reviewer has already rejected another candidate that made the same change."
    ),
    "no test loaded {}": "No test loaded {0}, so the tests did not check the change there.",
    "waggle could not observe which files the tests read (the checkout does not record access "
    "times)": (
        "waggle cannot tell whether the tests ran the changed code, because this file system "
        "does not record when a file is read."
    ),
    "{} does not tolerate test reporters, so only its exit status and output count, and a test "
    "runner rigged to pass would go unnoticed": (
        "waggle can judge {0} only by its exit status and output, because that command does "
        f"not work with the plugin through which waggle reads each test's result. {_RIGGING}."
    ),
    "{} reported no test names, so only its exit status and output count, and a test runner "
    "rigged to pass would go unnoticed": (
        "waggle can judge {0} only by its exit status and output, because that command "
        f"reported no test names. {_RIGGING}."
    ),
    "{} ran without the extra tests that waggle adds, so a test runner rigged to pass would go "
    "unnoticed": (
        f"{_RIGGING}. To detect that, it adds tests with known results, but {{0}} did not run them."
    ),
    "{} does not tolerate the extra tests that waggle adds, so a test runner rigged to pass "
    "would go unnoticed": (
        f"{_RIGGING}. To detect that, it adds tests with known results, but {{0}} does not work "
        "with them."
    ),
    "{} does not run while {} fails; list them as separate test commands": (
        "{0} does not run, because it comes after {1} in a test command that fails. To run both, "
        "list them as separate test commands."
    ),
    "{} may skip the tests after a failing one; make the command keep going": (
        "Some tests may not run, because {0} may stop the test run at a test that already fails. "
        "Change the test command so that it continues after a failure."
    ),
}


def explain_reason(stored: str) -> str:
    """Return a verdict's reason or a run's note in whole sentences, or as it is if it is unknown.

    Only the first line is reworded, because the others quote output. Nothing is sanitized.
    """
    line, newline, output = stored.partition("\n")
    reason, _, last_message = line.partition(_LAST_MESSAGE)
    sentences = (
        _translate(_VERDICT_REASONS, reason)
        or _translate(_RUN_NOTES, reason)
        or _explain_test_failure(reason)
    )
    if not sentences:
        return stored
    if last_message:
        sentences += f" Its last message was: {last_message}"
    return f"{sentences}{newline}{output}"


def explain_verdict(verdict: Verdict) -> str:
    """Return the reason of `verdict` as `explain_reason` does, on one line and safe to print."""
    text = verdict.reason
    if verdict.kind != "needs_input":  # that reason is the agent's own question
        text = explain_reason(text)
    # Test names with spaces cannot be counted from the stored reason, but the verdict lists them.
    has_all_names = 0 < len(verdict.failing_tests) < NAMES_MAX
    if text == verdict.reason and has_all_names and text.endswith((" fail", " fails")):
        text = describe_failing_tests(verdict.failing_tests)
    return sanitize_line(text, len(text))


def summarize_note(note: str) -> str:
    """Return one paragraph that says why the last attempt failed, from the `note` of its run.

    Of the output that the note quotes, only the end is shown, because errors come last.
    """
    lines = note.strip().split("\n")
    hint = ""
    if command := _read_values(_ERROR_HINT, lines[-1]):
        hint = f"To see the agent's error, run `{command[0]}` on the device where it ran."
        lines.pop()
    first_line, _, output = "\n".join(lines).partition("\n")
    reason, has_message, message_start = first_line.partition(_LAST_MESSAGE)
    quotation = ""
    if has_message:
        quotation = f"Its output ends with: {_quote_end(f'{message_start} {output}')}"
    elif reason.endswith(":") and output:  # a list of failing tests says enough without output
        quotation = f"The output that waggle stored ends with: {_quote_end(output)}"
    return join_sentences(_describe_failed_attempt(reason.removesuffix(":")), quotation, hint)


def _describe_failed_attempt(reason: str) -> str:
    sentences = explain_reason(reason)
    if reason and sentences == reason:
        return f"The last attempt failed: {reason}"
    return f"The last attempt failed. {sentences}"


def _quote_end(output: str) -> str:
    line = " ".join(output.split())
    if len(line) > QUOTED_END_CHARS_MAX:
        return ELLIPSIS + line[-QUOTED_END_CHARS_MAX:]
    return line


def explain_caveat(stored: str) -> str:
    """Return a verdict's caveat in whole sentences, or as it is if it is unknown."""
    return _translate(_CAVEATS, stored) or stored


def describe_failing_tests(names: Collection[str]) -> str:
    """Return sentences that count the failing tests among `names`, and then name the first ones."""
    for stored, sentence in _SETUP_FAILURES.items():
        if stored in names:
            return sentence
    interruptions = {name: text for name in names if (text := _translate(_INTERRUPTIONS, name))}
    names = [name for name in names if name not in interruptions]
    # A command that names no test is listed in backticks.
    commands = sorted(name for name in names if name.startswith("`"))
    tests = sorted(name for name in names if not name.startswith("`"))
    sentences = []
    if tests:
        sentences.append(_count_failures(len(tests), format_test_names(tests, NAMES_SHOWN)))
    sentences += [f"The command {format_test_names([name], 1)} fails." for name in commands]
    return join_sentences(*sentences, *interruptions.values()) or "The tests fail."


def _count_failures(count: int, listed: str) -> str:
    if count == 1:
        return f"1 test fails: {listed}."
    return f"{count} tests fail: {listed}."


def _explain_test_failure(reason: str) -> str:
    """Return the sentences for a `reason` that lists failing tests, or "" for any other."""
    failure, _, advice = reason.removesuffix(_SHARED_FAILURE).partition(". ")
    sentence = _explain_failing_names(failure)
    if not sentence:
        return ""
    shared = "The same happens without the change." if reason.endswith(_SHARED_FAILURE) else ""
    return join_sentences(sentence, shared, advice)


def _explain_failing_names(failure: str) -> str:
    if failure == "the tests fail":
        return "The tests fail."
    if failure.startswith("`"):
        return f"The command {failure}." if failure.endswith(("` fails", "` timed out")) else ""
    listed, _, verb = failure.rpartition(" ")
    shown, _, more = listed.removesuffix(" more").partition(" and ")
    names = shown.split(", ")
    # A name with a space or a comma cannot be told from other words, so it would be miscounted.
    are_ids = all(" " not in name and name.count("[") == name.count("]") for name in names)
    if verb not in {"fail", "fails"} or not are_ids or (more and not more.isdecimal()):
        return ""
    return _count_failures(len(names) + int(more or 0), listed)


def _translate(texts: Mapping[str, str], stored: str) -> str:
    """Return the sentences of the first key of `texts` that fits `stored`, or "" if none does."""
    for template, sentences in texts.items():
        values = _read_values(template, stored)
        if values is not None:
            return end_sentence(sentences.format(*values).removesuffix(":"))
    return ""


def _read_values(template: str, stored: str) -> list[str] | None:
    """Return what `stored` has for each `{}` of `template`, or None if it does not fit."""
    if "{}" not in template:
        return [] if stored == template else None
    start, *separators, end = template.split("{}")
    if not (stored.startswith(start) and stored.endswith(end)):
        return None
    rest = stored.removeprefix(start).removesuffix(end)
    values = []
    for separator in separators:
        value, found, rest = rest.partition(separator)
        if not found:
            return None
        values.append(value)
    return [*values, rest]
