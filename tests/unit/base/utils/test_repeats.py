"""A lasting problem is reported once a day, neither in every round nor only once in a month."""

from waggle.base.utils.repeats import REPEAT_AFTER_MS, limit_repeats


def test_each_message_is_repeated_a_day_after_it_was_last_reported():
    reported, now_ms = [], 0
    report = limit_repeats(lambda message: reported.append((message, now_ms)), lambda: now_ms)
    day = REPEAT_AFTER_MS
    for message, now_ms in (("a", 0), ("b", 5), ("a", day - 1), ("a", day), ("b", day)):  # noqa: B007
        report(message)
    assert reported == [("a", 0), ("b", 5), ("a", day)]
