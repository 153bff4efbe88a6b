"""Everything that a host prints is kept, except the meters of git itself."""

import pytest

from waggle.base.git.host_messages import extract_host_message

# The formats are those of progress.c, builtin/index-pack.c and sideband.c in git's source.
PROGRESS = (
    "Warning: Permanently added 'example.org' (ED25519) to the list of known hosts.\r\n"
    "remote: Resolving deltas:   0% (0/2)        \rremote: Resolving deltas: 100% (2/2)\x1b[K\r"
    "remote: Resolving deltas: 100% (2/2), completed with 2 local objects.        \n"
    "remote: Checking connectivity: 3, done.        \n"
    "remote: \n"
)


@pytest.mark.parametrize(
    "text",
    [
        "",
        "Bypassed rule violations for refs/heads/main:",
        "hint: this branch is frozen",
        "Validating commits failed, but you are an administrator",
        "Resolving deltas: skipped",
        "Coverage: 50% (1/2)",
    ],
)
def test_only_the_progress_of_git_is_left_out(text):
    assert extract_host_message(f"{PROGRESS}remote: {text}        \n{PROGRESS}") == text


def test_a_password_in_a_url_is_removed():
    assert "hunter2" not in extract_host_message("remote: see https://ann:hunter2@example.org/\n")
