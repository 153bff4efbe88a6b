"""Classification of real error output from git and hosts, and which part of it is shown."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from waggle.base.git.remote_errors import (
    LINE_CHARS_MAX,
    STDERR_CHARS_MAX,
    TEXT_CHARS_MAX,
    WAIT_S_MAX,
    FailureKind,
    classify_remote_failure,
)


def _read_samples() -> Iterator[tuple[FailureKind, str]]:
    """Yield the sample outputs in remote_errors.txt, each with its kind of failure."""
    text = Path(__file__).with_name("remote_errors.txt").read_text(encoding="utf-8")
    for part in text.split("\n== ")[1:]:
        title, _, output = part.partition("\n")
        kind: FailureKind = msgspec.convert(title.partition(":")[0], FailureKind)
        yield kind, output


SAMPLES = list(_read_samples())
GIT_BOILERPLATE = """fatal: Could not read from remote repository.

Please make sure you have the correct access rights
and the repository exists.
"""


@pytest.mark.parametrize(("kind", "output"), SAMPLES)
def test_error_output_is_classified(kind: FailureKind, output: str) -> None:
    failure = classify_remote_failure(output, 128)
    assert failure.kind == kind
    assert failure.text
    assert failure.next_step


def test_empty_output_and_timeout_have_a_message() -> None:
    assert classify_remote_failure("", 128).text == "git exited with status 128"
    assert classify_remote_failure("fatal: whatever", None).kind == "slow"


def test_only_transient_failures_are_retried() -> None:
    retried_kinds = {
        failure.kind
        for failure in (classify_remote_failure(output, 1) for _, output in SAMPLES)
        if failure.again
    }
    assert retried_kinds == {"limited", "slow", "busy", "offline"}


@pytest.mark.parametrize(
    ("output", "wait_s"),
    [
        ("fatal: rate limited by 'https://x/', please try again in 30 seconds", 30),
        ("remote: Too many requests\nremote: Retry-After: 120", 120),
        ("remote: Too many requests. Try again in 999999 seconds", WAIT_S_MAX),
        ("remote: Too many requests", 0),
    ],
)
def test_requested_retry_delay_is_parsed(output: str, wait_s: int) -> None:
    assert classify_remote_failure(output, 1).wait_s == wait_s


def test_last_lines_are_shown_without_gits_boilerplate() -> None:
    failure = classify_remote_failure(
        f"hint: use --force\nERROR: Repository not found.\n{GIT_BOILERPLATE}", 128
    )
    assert failure.text == "ERROR: Repository not found"
    assert classify_remote_failure(GIT_BOILERPLATE, 128).text.startswith(
        "Could not read from remote repository"
    )


SECRET = "s3cr3t"  # noqa: S105 - a test secret that must not be shown
AROUND = st.text(st.characters(exclude_categories=["Cs"]), max_size=50)


@given(
    before=AROUND,
    after=AROUND,
    address=st.sampled_from(
        [
            f"https://user:{SECRET}@host/x",
            f"https://user:p@{SECRET}@host/x",
            f"https://user:p/{SECRET}@host/x",
            f"https://{SECRET}@host/x",
            f"ssh://user:{SECRET}@host:22/x",
            f"https://host/x?private_token={SECRET}&y",
            f"Authorization: {SECRET}",
        ]
    ),
)
def test_secret_is_never_shown_in_any_context(before: str, after: str, address: str) -> None:
    text = classify_remote_failure(f"{before} {address} {after}", 1).text
    assert SECRET not in text
    assert len(text) <= TEXT_CHARS_MAX
    assert text.isprintable()


@pytest.mark.parametrize("offset", range(40))
def test_no_part_of_a_secret_is_shown_after_truncation(offset: int) -> None:
    address = "https://user:SECRETSECRET@host/x"
    for output in (
        f"{'x' * (LINE_CHARS_MAX - offset)} {address}",
        f"{address} {'x' * (STDERR_CHARS_MAX - offset)}",
        f"{address}\n{'x' * (STDERR_CHARS_MAX - offset)}",
    ):
        text = classify_remote_failure(output, 1).text
        assert not [part for part in ("SEC", "ECR", "CRE", "RET") if part in text], text


def test_huge_output_is_classified_quickly() -> None:
    output = "update ref " * 300_000 + "\n" + "://" * 300_000 + "\nfatal: early EOF"
    assert classify_remote_failure(output, 1).kind == "offline"


@pytest.mark.parametrize(
    ("cause", "explanation"),
    [
        (
            "protected",
            "warning: GH001: Large files detected.\nremote: error: GH006: Protected branch update",
        ),
        ("other", "- GITHUB PUSH PROTECTION\nremote: - File path is restricted"),
        ("other", "refusing to update workflow `.github/workflows/secret-scanning.yml`"),
        ("size", "Push contains files exceeding the size limit:"),
    ],
)
def test_refusal_is_attributed_to_the_rule_that_caused_it(cause: str, explanation: str) -> None:
    output = f"remote: {explanation}\n[remote rejected] (pre-receive hook declined)"
    failure = classify_remote_failure(output, 1)
    assert (failure.kind, failure.refusal) == ("denied", cause)


def test_account_without_write_access_is_told_to_check_its_credentials() -> None:
    failure = classify_remote_failure(
        "remote: GitLab: You are not allowed to push code to this project.\n"
        "[remote rejected] (pre-receive hook declined)",
        1,
    )
    assert (failure.kind, failure.again) == ("denied", False)
    assert "credentials" in failure.next_step
