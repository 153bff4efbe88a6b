"""A ref that the host rejects is a definite refusal, shown with the host's reason and link."""

from __future__ import annotations

import pytest

from waggle.base.git.remote_errors import RemoteProblem
from waggle.base.git.transport import parse_push_porcelain

HOOK = "pre-receive hook declined"


def classify(message: str, summary: str) -> RemoteProblem:
    stderr = "".join(f"remote: {line}        \n" for line in message.splitlines())
    stdout = f"To host\n!\tabc:refs/heads/main\t[remote rejected] ({summary})\nDone\n"
    failure = parse_push_porcelain(stdout, stderr)["refs/heads/main"]
    assert failure is not None
    return failure


@pytest.mark.parametrize(
    ("kind", "cause", "message", "summary"),
    [
        ("denied", "secret", "PUSH BLOCKED: Secrets detected in code changes", HOOK),
        (
            "denied",
            "secret",
            "",
            "VS403654: The push was rejected because it contains one or more secrets.",
        ),
        (
            "denied",
            "size",
            "error: File a.bin is 120 MB; this exceeds GitHub's file size limit of 100 MB",
            HOOK,
        ),
        ("denied", "size", 'GitLab: File "a.bin" is larger than the allowed size of 10 MiB.', HOOK),
        (
            "denied",
            "signature",
            "GH006: Protected branch update failed\nCommits must have verified signatures.",
            HOOK,
        ),
        (
            "denied",
            "signature",
            "Gitea: branch main is protected from unverified commit 1a2b",
            HOOK,
        ),
        (
            "denied",
            "identity",
            "GH007: Your push would publish a private email address.",
            "push declined",
        ),
        (
            "denied",
            "identity",
            "",
            "VS403702: one or more commits contain author email 'a@b' which does not match",
        ),
        ("denied", "identity", "", "invalid committer"),
        (
            "denied",
            "message",
            "GitLab: Commit message does not follow the pattern 'rate limited'",
            HOOK,
        ),
        ("denied", "message", "", "commit 1a2b: missing Change-Id in message footer"),
        ("denied", "protected", "Permission denied to update branch main.", HOOK),
        (
            "denied",
            "protected",
            "",
            "TF402455: Pushes to this branch are not permitted; use a pull request",
        ),
        ("denied", "other", "cannot lock ref is a phrase in docs/not found.md, early EOF", HOOK),
        ("denied", "other", "", "a rule that nobody has heard of"),
        ("denied", "other", "fatal: fsck error in packed object", "unpacker error"),
        ("layout", "other", "", "deny updating a hidden ref"),
        ("readonly", "other", "Gitea: Repo: a/b is archived.", HOOK),
        ("full", "other", "GitLab: this repository has exceeded its size limit of 10 GiB", HOOK),
    ],
)
def test_rejection_is_definite(kind: str, cause: str, message: str, summary: str) -> None:
    failure = classify(message, summary)
    assert (failure.kind, failure.refusal, failure.again) == (kind, cause, False)
    assert all(part in failure.text for part in (*message.splitlines(), summary))
    assert "credentials" not in failure.next_step


@pytest.mark.parametrize(
    "summary",
    [
        "cannot lock ref 'refs/heads/main': is at 1a2b but expected 3c4d",
        "failed to lock",
        "TF401028: The reference 'refs/heads/main' has already been updated by another client",
    ],
)
def test_lost_race_is_retried(summary: str) -> None:
    failure = classify("", summary)
    assert (failure.kind, failure.refusal, failure.again) == ("busy", None, True)


def test_long_explanation_keeps_its_reason_and_the_link_that_lifts_it() -> None:
    link = "https://host.example/o/r/security/secret-scanning/unblock-secret/2Y0Y"
    locations = "".join(f"  path: file{number}.txt:1\n" for number in range(100))
    failure = classify(
        f"Push cannot contain secrets\n————\n{locations}{link}\nSee https://me:pw@host.example/docs.",
        HOOK,
    )
    assert failure.text.startswith("Push cannot contain secrets / path: file0.txt:1")
    assert failure.link == link
    assert link in failure.next_step
