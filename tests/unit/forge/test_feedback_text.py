"""CI logs and comments are bounded, and lose their secrets and terminal codes."""

from functools import partial

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from waggle.base.secretscan.line_redaction import REDACTED
from waggle.base.secretscan.scanner import scan_text
from waggle.forge.feedback_text import clean_comment, join_log_tails
from waggle.forge.log_excerpt import GAP
from waggle.workqueue.records.forge_entries import CI_LOG_CHARS_MAX, COMMENT_CHARS_MAX

LEAKED = "q7Zp2Lx9Vb4Nc8Rt"
TIME = "2026-01-02T03:04:05.678000Z"
KEY_START, KEY_END = (f"-----{edge} RSA PRIVATE KEY-----" for edge in ("BEGIN", "END"))
scan = partial(scan_text, location="log", local_secrets={LEAKED: "DEPLOY_TOKEN"})


@pytest.mark.parametrize(
    ("log", "expected"),
    [
        ("2026-01-02T03:04:05.678Z \x1b[1mE\x1b[0m  boom\r\n", "E  boom"),
        ("10%\r50%\r100%\ndone\u202e", "100%\ndone"),
        (f"a\n{LEAKED[:8]}\x1b[0m{LEAKED[8:]}\nb", f"a\n{REDACTED}\nb"),
        (f"{'x ' * 245}{LEAKED}", REDACTED),
        (f"a\n{KEY_START}\nMIIE\n{KEY_END}\nb", f"a\n{REDACTED}\nb"),
        (f"MIIE\n{KEY_END}\nb", f"{REDACTED}\nb"),
        (f"{TIME} 00O a\n{TIME} 01E {LEAKED[:8]}\n{TIME} 01E+{LEAKED[8:]}", f"a\n{REDACTED}"),
    ],
    ids=["colors", "progress", "split secret", "secret at the cut", "key", "end of key", "streams"],
)
def test_log_is_cleaned(log: str, expected: str) -> None:
    assert join_log_tails([("unit", log)], scan) == f"--- unit ---\n{expected}"


def test_long_logs_share_the_space_and_keep_their_ends() -> None:
    log = "".join(f"line {number}\n" for number in range(3000))
    joined = join_log_tails([("a", log), ("empty", ""), ("b", log)], scan)
    assert CI_LOG_CHARS_MAX * 0.9 < len(joined) <= CI_LOG_CHARS_MAX
    assert joined.startswith("--- a ---\nline ")
    assert joined.endswith("line 2999")
    assert "line 2999\n--- b ---\nline " in joined


FAILURES = {
    "pytest": (
        ">       assert total(90) == 90\nE       assert 91 == 90\n\nprice.py:8: AssertionError",
        "ERROR    root:test_price.py:7 retry {} failed: connection error",
    ),
    "jest": (
        (
            '  ● total\n\n    expect(received).toEqual(expected)\n\n    -   "total": 90,\n'
            '    +   "total": 91,'
        ),
        "  ● Console\n    console.error\n      Error: request failed {}",
    ),
    "go": (
        "    a_test.go:3: total = 91, want 90\n--- FAIL: TestTotal (0.00s)",
        "    --- PASS: TestMany/error_{} (0.00s)",  # the scanner takes this for a password
    ),
    "cargo": (
        (
            "thread 'total' (5077) panicked at src/lib.rs:1:77:\nassertion `left == right` failed\n"
            "  left: 91\n right: 90"
        ),
        "request {} error: retry",
    ),
    "compiler": ("a.c:3:5: error: 'total' undeclared\n    3 |     total++;", "warning: {} errors"),
    "script": ("Fatal: the total is 91", "copied file {}"),
}
"""What a tool prints about a failure, and what it prints many times around that."""
ENDINGS = {
    "actions": ("##[error]Process completed with exit code 1.", "Post job cleanup."),
    "later step": ("##[error]Process completed with exit code 1.", "##[group]Run ./show-logs"),
    "action": ("##[error]The build failed", "Post job cleanup."),
    "gitlab": ("make: *** [all] 1", "section_start:1:after_script\r\x1b[0KRunning after_script"),
    "gitea": ("  ❌  Failure - Main Run tests", "exitcode '1': failure"),
}
"""The last line of a failed step, and the first of what follows it."""


@pytest.mark.slow
@pytest.mark.parametrize("tool", FAILURES)
def test_failure_is_found_in_the_middle_of_a_long_log(tool: str) -> None:
    failure, noise = FAILURES[tool]
    around = "\n".join(noise.format(number) for number in range(3000))
    log = f"{around}\n{failure}\n{around}\n1 of 6001 is red"
    first, *_ = join_log_tails([("a", log), ("b", "x"), ("c", "x")], scan).split("\n--- b ---")
    assert failure in first
    assert first.endswith("1 of 6001 is red")
    assert GAP in first


def test_long_last_lines_leave_room_for_the_failure() -> None:
    failure = FAILURES["compiler"][0]
    log = f"{failure}\n" + f"cc {'-Iinclude ' * 60}\n" * 20 + "make: *** [all] 1"
    assert join_log_tails([("a", log)] * 3, scan).count(failure) == 3


@pytest.mark.parametrize("runner", ENDINGS)
def test_clean_up_is_left_out(runner: str) -> None:
    last, following = ENDINGS[runner]
    clean_up = "error: FAILED to remove a container\n" * 3000
    log = f"the total is 91\n{last}\n{following}\n{clean_up}"
    assert join_log_tails([("a", log)], scan) == f"--- a ---\nthe total is 91\n{last}"


def test_runners_last_word_follows_the_clean_up() -> None:
    verdict = "ERROR: Job failed: execution took longer than 1h0m0s seconds"
    log = f"waiting\nCleaning up project directory and file based variables\n{verdict}\n"
    assert join_log_tails([("a", log)], scan) == f"--- a ---\nwaiting\n{GAP}\n{verdict}"


def test_excerpt_does_not_start_inside_a_key() -> None:
    key = "\n".join((KEY_START, *["MIIE" * 16] * 50, KEY_END))
    log = f"{key}\nE   assert 91 == 90\n{key}\n" + "copied a file\n" * 9000
    excerpt = join_log_tails([("a", log)], scan)
    assert "assert 91 == 90" in excerpt
    assert "MIIE" not in excerpt


@settings(max_examples=40)
@given(
    st.lists(st.sampled_from([LEAKED, "\n", "\r", "\x1b[m", "word " * 400, "<!--", "E  "])).map(
        "".join
    )
)
def test_any_text_fits_a_log_entry(text: str) -> None:
    log, comment = join_log_tails([("unit", text)], scan), clean_comment(text, scan)
    assert len(log) <= CI_LOG_CHARS_MAX
    assert len(comment) <= COMMENT_CHARS_MAX
    assert not scan(log)
    assert not scan(comment)
