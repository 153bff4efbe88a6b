"""The rate limits of the fake GitLab.

The figures are those of docs.gitlab.com/user/gitlab_com/rate_limits. The windows and the headers
follow lib/gitlab/rack_attack/request_throttle_data.rb.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Mapping
from email.utils import formatdate

from tests.support.forge.server import Handler, Request, Response

FREE_PLAN = {3600: 5000, 60: 100}


class Throttle:
    """Counts every request, whatever its answer, in windows that are aligned to the epoch."""

    def __init__(self, now_ms: Callable[[], int]) -> None:
        self.limits: Mapping[int, int] = {}
        """The requests that are allowed, by the seconds of the period."""
        self._now_ms = now_ms
        self._observed: Counter[tuple[int, int]] = Counter()

    def __call__(self, request: Request, respond: Handler) -> Response:
        now_s = self._now_ms() // 1000
        headers = {"Date": formatdate(now_s, usegmt=True)}
        least_remaining = math.inf
        for period_s, limit in self.limits.items():
            reset_s = now_s - now_s % period_s + period_s
            self._observed[period_s, reset_s] += 1
            observed = self._observed[period_s, reset_s]
            if limit - observed < least_remaining:
                least_remaining = limit - observed
                headers |= {
                    "RateLimit-Name": "throttle_authenticated_api",
                    "RateLimit-Limit": str(math.ceil(limit * 60 / period_s)),
                    "RateLimit-Observed": str(observed),
                    "RateLimit-Remaining": str(max(limit - observed, 0)),
                    "RateLimit-Reset": str(reset_s),
                }
            if observed > limit:
                headers["Retry-After"] = str(reset_s - now_s)
                headers["RateLimit-ResetTime"] = formatdate(reset_s, usegmt=True)
                return Response(429, b"Retry later\n", headers)
        return respond(request).with_headers(headers)
