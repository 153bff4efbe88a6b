"""Reading `[schedules]`, in which a mistake stops only its own routine."""

from __future__ import annotations

import pytest

from waggle.base.errors import WaggleError
from waggle.workqueue.routines.schedules import explain_misplaced_schedule, parse_schedules
from waggle.workqueue.settings.policy import parse_policy

GOOD = {"cron": "0 7 * * mon-fri", "tasks": "[answer] Write the brief"}


@pytest.mark.parametrize(
    ("change", "named"),
    [
        ({"cron": "61 7 * * *"}, "'61 7 * * *'"),
        ({"cron": "0 0 30 2 *"}, "'0 0 30 2 *'"),
        ({"cron": "* * * * * *"}, "five fields"),
        ({"cron": "@reboot"}, "'@reboot' is not one of the known names @hourly"),
        ({"cron": "0 7 * * fri-mon"}, "'0 7 * * fri-mon'"),
        ({"overlap": "queue"}, "neither 'skip' nor 'replace'"),
        ({"max_delay": "soon"}, "max_delay = 'soon'"),
        ({"max_delay": "2"}, "max_delay = '2'"),
        ({"max_delay": "nanh"}, "max_delay"),
        ({"max_delay": "inf"}, "max_delay"),
        ({"max_delay": ""}, "max_delay"),
        ({"max_delay": 120}, "max_delay"),
        ({"cron": 7}, "cron"),
        ({"timezone": "Europe/Atlantis"}, "'Europe/Atlantis'"),
        ({"timezone": "../etc/passwd"}, "'../etc/passwd'"),
        ({"timezone": "Europe"}, "'Europe'"),
        ({"timezone": ""}, "timezone"),
        ({"timezone": "localtime"}, "'localtime'"),
        ({"timzone": "UTC"}, "timzone"),
        ({"tasks": ""}, "no line starts"),
        ({"tasks": "Write the brief"}, "line 1 is neither"),
        ({"tasks": "[answer] Write\n[agnet:mail] Send"}, "line 2 is neither"),
        ({"tasks": "[seq:1] [agnet:mail] Send"}, "unknown attribute [agnet:"),
        ({"tasks": "[seq:1] Write\nand send it"}, "tasks: "),
        ({"tasks": "[seq:1] [depends:2] [agent:mail] Send"}, "no line has [seq:2]"),
        ({"tasks": "[seq:1] [depends:2] a\n[seq:2] [depends:1] b"}, "cycle"),
        ({"tasks": "- [x] Write"}, "marked as done"),
        ({"tasks": "[answer] [lead:3] [attempts:2] Write"}, "line 1"),
        ({"tasks": "[answer] [vote-on:label] Write"}, "schema"),
        ({"tasks": "[answer] [schema:brief.json] Write"}, "not a file"),
        ({"tasks": "\n".join(f"- Task {number}" for number in range(51))}, "at most 50"),
    ],
)
def test_a_mistake_is_named_and_stops_only_its_routine(change, named):
    schedules = parse_schedules({"bad": GOOD | change, "good": GOOD})
    assert list(schedules.valid) == ["good"]
    assert named in schedules.problems["bad"]


@pytest.mark.parametrize("tables", [{"two words": GOOD}, {"brief": "0 7 * * *"}, {"brief": {}}])
def test_a_schedule_needs_a_plain_name_and_its_settings(tables):
    assert parse_schedules(tables).problems.keys() == tables.keys()


def test_an_indented_list_has_tags_and_descriptions():
    tasks = """
        [seq:2] [depends:1] [agent:mail] Send it
        [seq:1] [answer] [attempts:3] Write the brief
          Keep it short.
    """
    write, send = parse_schedules({"brief": GOOD | {"tasks": tasks}}).valid["brief"].steps
    assert (write.item.wants_answer, write.item.attempts) == (True, 3)
    assert "Keep it short." in f"{write.item.title} {write.prompt}"
    assert (send.item.agent, list(send.depends)) == ("mail", [write.index])


@pytest.mark.parametrize("setting", ['tests = ["true"]', 'review = ["*"]', "network = []"])
def test_a_protection_below_a_schedule_is_an_error_and_not_ignored(setting):
    with pytest.raises(WaggleError, match=r"line 3: .* must come before any"):
        parse_policy(f'[schedules.brief]\ncron = "0 7 * * *"\n{setting}\n'.encode())


def test_a_schedule_may_have_the_name_of_a_setting():
    loaded = parse_policy(b'[schedules.review]\ncron = "x"\n[schedules.network]\ncron = "x"\n')
    assert list(loaded.schedules) == ["review", "network"]


def test_a_schedule_without_the_newer_settings_keeps_its_released_digests():
    plain, replacing = parse_schedules(
        {"a": GOOD, "b": GOOD | {"overlap": "replace"}}
    ).valid.values()
    assert (plain.digest, plain.timing_digest) == (
        "390a27df06a61a2a838c155257505a0e",
        "dda3a214172118037060b87c70c840ce",
    )
    assert (plain.replaces, plain.max_delay_ms) == (False, None)
    assert (replacing.digest != plain.digest, replacing.timing_digest) == (
        True,
        plain.timing_digest,
    )


def test_max_delay_includes_its_last_moment():
    schedule = parse_schedules({"brief": GOOD | {"max_delay": "1.5h"}}).valid["brief"]
    assert [schedule.is_too_late(7, 7 + ms) for ms in (5_400_000, 5_400_001)] == [False, True]


@pytest.mark.parametrize(
    ("document", "place"),
    [
        ({"schedule": {"brief": GOOD}}, "in [schedule.brief]"),
        ({"schedules": GOOD}, "in [schedules]"),
        ({"schedules": {"brief ": GOOD}}, "in [schedules.brief"),
        ({"routines": [GOOD]}, "in [routines]"),
        (GOOD, "outside any table"),
    ],
)
def test_the_settings_of_a_schedule_under_another_heading_are_a_typo(document, place):
    assert place in explain_misplaced_schedule(document)


def test_other_settings_are_no_typo():
    assert not explain_misplaced_schedule({"schedules": {"brief": GOOD}, "env": {"cron": "1"}})
