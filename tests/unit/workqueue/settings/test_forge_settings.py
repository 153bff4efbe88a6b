"""The `[forge]` table: its defaults, and errors that name their line."""

from __future__ import annotations

import pytest

from waggle.base.errors import WaggleError
from waggle.workqueue.settings.policy import (
    WorkPolicy,
    parse_policy,
    tighten_policy,
)
from waggle.workqueue.settings.policy_changes import describe_policy_changes

REQUIRED = {"kind": '"gitea"', "url": '"https://example.com/git"', "repository": '"acme/shop"'}


def format_policy(**values: str) -> bytes:
    """Return a policy whose line 3 is the first of `values`."""
    rows = (f"{name} = {value}\n" for name, value in (values | REQUIRED | values).items())
    return f"signoff = true\n[forge]\n{''.join(rows)}".encode()


def test_settings_have_defaults_and_survive_options() -> None:
    policy = tighten_policy(parse_policy(format_policy()), tests=["true"])
    assert policy.forge is not None
    assert (policy.forge.label, policy.forge.max_pull_requests) == ("waggle", 5)
    assert 'forge.kind = "gitea", was unset' in describe_policy_changes(WorkPolicy(), policy)
    assert 'forge.kind = unset, was "gitea"' in describe_policy_changes(policy, WorkPolicy())


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("kind", '"svn"'),
        ("kind", "[]"),
        ("mode", '"all"'),
        ("url", '"example.com"'),
        ("url", '"ftp://example.com"'),
        ("url", '"https://me:hunter2@example.com"'),
        ("url", '"https://example.com:port"'),
        ("url", '"https://example.com/?a"'),
        ("repository", '"shop"'),
        ("repository", '"../shop"'),
        ("label", '""'),
        ("label", '"a,b"'),
        ("label", '"Needs-Human"'),
        ("max_pull_requests", "0"),
        ("ci_rounds", "-1"),
        ("review_rounds", '"3"'),
        ("poll_seconds", "0"),
    ],
)
def test_error_names_the_line_and_the_setting(name: str, value: str) -> None:
    with pytest.raises(WaggleError, match=rf"line 3: forge\.{name}") as caught:
        parse_policy(format_policy(**{name: value}))
    assert "hunter2" not in caught.value.message


def test_missing_settings_are_reported_at_the_table() -> None:
    with pytest.raises(WaggleError, match=r"line 2: \[forge\] must set url, repository"):
        parse_policy(b'signoff = true\n[forge]\nkind = "github"\n')
