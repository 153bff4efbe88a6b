"""An exchange counts only if the other daemon was seen to respond to both of its requests."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from waggle.core.sync.live_exchange import exchange_logs


@pytest.mark.parametrize("heads", [{}, {"other": (3, "id")}])
@pytest.mark.parametrize(("response", "is_complete"), [([b"lines"], True), ([], False)])
def test_lost_response_is_not_taken_for_a_log_without_news(heads, response, is_complete):
    requests = AsyncMock(side_effect=[[b"this device's entry"], response])
    session = Mock(request_messages=requests, receive_response=AsyncMock())
    session.space.journal.get_head.return_value = (1, "id", 0)
    session.gossip.get_log_heads.return_value = heads
    assert asyncio.run(exchange_logs(session, "other")) is is_complete
