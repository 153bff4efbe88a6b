"""The tokens of the fake GitHub, their permissions, and the rate limit."""

from __future__ import annotations

import re
import time
from collections import Counter
from dataclasses import dataclass
from urllib.parse import urlencode

from tests.support.forge.github.api import GitHubApi, make_error
from tests.support.forge.github.state import REPOSITORY
from tests.support.forge.server import Handler, Request, Response
from tests.support.forge.world import BOT

APP = "waggle-app[bot]"
REQUESTS_PER_HOUR = 5000


@dataclass(frozen=True)
class Grant:
    """Whose a token is, and a pattern for the "METHOD path" that it may not request."""

    token: str
    login: str = BOT
    denied: str = "^$"


GRANTS = {
    "valid": Grant("ghp_valid-for-tests"),
    "no_issue_scope": Grant("github_pat_no-issues", denied="/issues|/labels"),
    "read_only": Grant("github_pat_read-only", denied="^(POST|PATCH|DELETE) .*/repos/"),
    "no_checks": Grant("github_pat_no-checks", denied="/check-runs"),
    "no_actions": Grant("github_pat_no-actions", denied="/actions/"),
    "no_ci": Grant("github_pat_no-ci", denied="/actions/|/check-runs"),
    "app": Grant("ghs_installation", login=APP),
}


class Guard:
    """Authenticates each request and counts those that GitHub charges for."""

    def __init__(self, api: GitHubApi) -> None:
        self.api = api
        self.used: Counter[str] = Counter()
        """The charged requests by resource: `core` for REST, and `graphql`."""
        self.former_names: set[str] = set()
        self.limit = REQUESTS_PER_HOUR
        self.reset_s = int(time.time()) + 3600

    def __call__(self, request: Request, respond: Handler) -> Response:
        token = request.headers.get("authorization", "").partition(" ")[2]
        grant = next((grant for grant in GRANTS.values() if grant.token == token), None)
        if grant is None:
            raise make_error(401, "Bad credentials")
        if not request.headers.get("user-agent"):
            raise make_error(403, "Please make sure your request has a User-Agent header")
        resource = "graphql" if request.path.endswith("/graphql") else "core"
        if self.used[resource] < self.limit:
            response = self._authorize(request, grant) or respond(request)
            self.used[resource] += response.status != 304
        elif resource == "graphql":
            errors = [{"type": "RATE_LIMIT", "message": "API rate limit already exceeded"}]
            response = Response(200, {"errors": errors})
        else:
            response = Response(403, {"message": "API rate limit exceeded"})
        return response.with_headers({
            "X-RateLimit-Limit": str(self.limit), "X-RateLimit-Resource": resource,
            "X-RateLimit-Remaining": str(max(0, self.limit - self.used[resource])),
            "X-RateLimit-Reset": str(self.reset_s),
        })  # fmt: skip

    def _authorize(self, request: Request, grant: Grant) -> Response | None:
        """Return the refusal of `request`, or prepare the API to handle it."""
        repository = re.search("/repos/([^/]+/[^/]+)", request.path)
        if repository and repository[1] in self.former_names:
            url = f"{request.url.replace(repository[1], REPOSITORY)}?{urlencode(request.query)}"
            return Response(301 if request.method == "GET" else 307, None, {"Location": url})
        if repository and repository[1].lower() != REPOSITORY:
            return Response(404, {"message": "Not Found"})
        if re.search(grant.denied, f"{request.method} {request.path}"):
            return Response(403, {"message": "Resource not accessible by personal access token"})
        self.api.login = grant.login
        self.api.state.follow_branches()
        return None
