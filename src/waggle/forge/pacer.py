"""What a round does while the forge limits its requests."""

from __future__ import annotations

from collections.abc import Callable


class Pacer:
    """Links the HTTP client, which meets the limits, to the round, which holds the lease.

    `pause` receives the seconds until a limit ends. It sleeps that long and returns True, or
    returns False if the round should stop instead. By default, nothing is waited out.
    """

    def __init__(self, pause: Callable[[float], bool] = lambda _seconds: False) -> None:
        self.pause = pause
        self.keep_lease: Callable[[float], None] = lambda _seconds: None
        """Makes the round's lease outlast the next seconds, or raises if it is lost."""
        self.has_seen_limit = False
        """Whether a response has shown that the forge counts requests."""
        self.charged_requests = 0
        """How many requests a limit would count."""
