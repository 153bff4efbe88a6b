"""An exchange counts only if this device then has all that the other daemon had."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest
from tests.support.logstore.live_writers import LiveWriter

from waggle.core.sync import wire
from waggle.core.sync.gossip import LINES_BYTES_MAX
from waggle.core.sync.live_exchange import exchange_logs, is_log_complete

LINES = wire.encode_message(LiveWriter(1).append_lines(5).make_message(4, 5))


@pytest.mark.parametrize(
    ("response", "held_seq", "is_complete"),
    [
        ([LINES], 5, True),
        ([LINES], 2, False),  # a segment before the lines can come only through git
        ([], 5, False),
        ([b"damaged"], 5, False),
    ],
)
def test_an_exchange_is_complete_only_with_the_newest_entry(response, held_seq, is_complete):
    requests = AsyncMock(side_effect=[[b"this device's entry"], response])
    session = Mock(request_messages=requests, receive_response=AsyncMock())
    session.space.journal.get_head.return_value = (1, "id", 0)
    session.gossip.get_log_heads.return_value = {"other": (held_seq, "id")}
    session.gossip.build_request.return_value.request.limit = 100
    assert asyncio.run(exchange_logs(session, "other")) is is_complete


def test_a_response_that_may_have_been_cut_is_not_complete():
    assert not is_log_complete([LINES], limit=2, held_seq=5)
    count = LINES_BYTES_MAX // 60_000
    long_lines = LiveWriter(1).append_lines(count, size=59_000).make_message(1, count)
    assert not is_log_complete([wire.encode_message(long_lines)], limit=1000, held_seq=count)
