"""The driver for github.com, GitHub Enterprise Cloud and GitHub Enterprise Server.

A conditional request that finds no change is not charged to the rate limit. The driver therefore
asks for what it needs in every round, and keeps its URLs stable so that their ETags match.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from functools import cached_property
from typing import Literal
from urllib.parse import quote

import msgspec

from waggle.forge.drivers import github_graphql as graphql
from waggle.forge.drivers import github_types as api
from waggle.forge.drivers.base import HttpDriver, list_optional
from waggle.forge.drivers.github_checks import CheckReader
from waggle.forge.drivers.github_types import get_login, to_ms
from waggle.forge.errors import ForgeError, make_missing_label_error
from waggle.forge.http import HttpClient
from waggle.forge.model import (
    Access,
    CiCheck,
    Comment,
    CommitStatus,
    Issue,
    IssueLink,
    LabelEvent,
    PullRequest,
    Review,
    ReviewComment,
    format_repository_id,
)
from waggle.forge.tokens import read_host
from waggle.forge.traits import ForgeTraits

API_VERSION = "2022-11-28"
LABEL_DESCRIPTION_CHARS_MAX = 100
GRAPHQL_AGE_S_MAX = 3600
"""How long to remember an answer of the GraphQL API, which has no conditional requests."""

_OLDEST_FIRST = {"sort": "created", "direction": "asc"}
"""With this order, a new item changes only the last page."""
_DISPLAY_NAMES = {"copilot-pull-request-reviewer[bot]": "copilot"}
"""The apps that GitHub's pages show under another name than their login."""
_REVIEW_STATES: dict[str, Literal["approved", "changes_requested", "commented"]] = {
    "APPROVED": "approved", "CHANGES_REQUESTED": "changes_requested", "COMMENTED": "commented",
    "DISMISSED": "approved",  # `_apply_dismissals` leaves no other verdict in this state
}  # fmt: skip
_REPLACED_STATES = {"APPROVED": "DISMISSED", "CHANGES_REQUESTED": "COMMENTED"}
"""What remains of a review whose verdict was replaced by one that is now dismissed."""


def _build_api_url(url: str) -> str:
    is_cloud = url == "https://github.com" or url.endswith(".ghe.com")
    return url.replace("://", "://api.", 1) if is_cloud else f"{url}/api/v3"


def _list_token_variables(host: str, environ: Mapping[str, str]) -> list[str]:
    """Return the variables whose token `gh` would send to `host`."""
    if host == "github.com":
        is_meant = host == read_host(environ, "GITHUB_SERVER_URL", default=host)
        return ["GH_TOKEN", "GITHUB_TOKEN"] if is_meant else []
    variables = []
    chosen_host = read_host(environ, "GH_HOST", default="")
    if host == chosen_host or not environ.get("GH_HOST"):
        variables += ["GH_ENTERPRISE_TOKEN", "GITHUB_ENTERPRISE_TOKEN"]
    is_cloud_tenant = host.endswith(".ghe.com") and host == chosen_host
    if is_cloud_tenant or host == read_host(environ, "GITHUB_SERVER_URL", default=""):
        variables += ["GH_TOKEN", "GITHUB_TOKEN"]
    return variables


class GitHubDriver(HttpDriver):
    """Implements `ForgeDriver` with GitHub's REST API, and with GraphQL where that has gaps."""

    traits = ForgeTraits(
        kind="github",
        hosts=dict.fromkeys(("github.com", "ssh.github.com", "www.github.com"), "github.com"),
        host_suffixes=(".ghe.com",),
        probe_path="/api/v3/meta",
        is_probe_response=lambda _status, headers, body: (
            "x-github-enterprise-version" in headers or b"installed_version" in body
        ),
        build_api_url=_build_api_url,
        write_interval_ms=1000,  # as GitHub asks
        is_not_modified_free=True,
        hourly_writes_max=450,  # GitHub allows an account 500, and its owner needs some of them
        token_requirements=(  # noqa: S106 - not a secret
            "the `repo` scope, or write access to contents, issues, pull requests and commit "
            "statuses and read access to checks and actions"
        ),
        list_token_variables=_list_token_variables,
        token_command="gh auth token --hostname",  # noqa: S106 - not a secret
        login_command="gh auth login --hostname",
    )

    def __init__(self, client: HttpClient) -> None:
        client.headers = {
            "Accept": "application/vnd.github+json",
            "X-GitHub-Api-Version": API_VERSION,
        }
        super().__init__(client)
        self._repo = client.repository_path
        self._checks = CheckReader(client)
        self._missing_endpoints: set[str] = set()

    # --- access and labels -----------------------------------------------------------------------

    @cached_property
    def _repository(self) -> api.Repository:
        return self._client.get(self._repo, api.Repository)

    @cached_property
    def _login(self) -> str:
        """The user or the app that the token acts as."""

        def load_login() -> str:
            try:
                return self._client.get("/user", api.User).login
            except ForgeError as error:
                if error.failure != "missing_scope":
                    raise
            return graphql.get_app_login(self._client)

        # The cache is separate for each token, and a token never changes its owner.
        return self._client.recall("login", 1, str, load_login, age_s_max=GRAPHQL_AGE_S_MAX)

    def get_access(self) -> Access:
        repository = self._repository
        if not repository.has_issues:
            raise ForgeError(
                "rejected",
                f"issues are turned off in {repository.full_name}, so waggle cannot read tasks",
                f"Turn on Issues under Features at {repository.html_url}/settings.",
            )
        for name in ("issues", "pulls"):
            self._client.get(f"{self._repo}/{name}", list[object], {"per_page": 1})
        return Access(
            login=self._login,
            # GitHub reports no permissions for an app, so only a write can show what it lacks.
            can_write=repository.permissions.push or self._login.endswith(graphql.BOT_SUFFIX),
            default_branch=repository.default_branch,
            url=repository.html_url,
            repository=repository.full_name,
        )

    def get_login(self) -> str:
        return self._login

    def get_repository_id(self) -> str:
        return format_repository_id(self._repository.id, self._repository.created_at)

    def find_repository_id(self, name: str) -> str | None:
        found = self._client.get_optional(self.traits.build_repository_path(name), api.Repository)
        return format_repository_id(found.id, found.created_at) if found else None

    def can_write(self, login: str) -> bool:
        if login.endswith(graphql.BOT_SUFFIX):
            # Apps have no role. Others may repeat what outsiders tell them, so only ours counts.
            return login == self._login
        path = f"{self._repo}/collaborators/{quote(login, safe='')}/permission"
        role = self._client.get_optional(path, api.CollaboratorPermission) if login else None
        return bool(role and role.permission in {"admin", "write"})

    def has_label(self, name: str) -> bool:
        path = f"{self._repo}/labels/{quote(name, safe='')}"
        return self._client.get_optional(path, api.Label) is not None

    def create_label(self, name: str, color: str, description: str) -> None:
        if not self.has_label(name):
            fields = {
                "name": name,
                "color": color.removeprefix("#"),
                "description": description[:LABEL_DESCRIPTION_CHARS_MAX],
            }
            self._client.send("POST", f"{self._repo}/labels", object, fields)

    def add_label(self, item: Issue | PullRequest, name: str) -> None:
        path = f"{self._repo}/issues/{item.number}/labels"
        self._client.send("POST", path, object, {"labels": [name]})

    def remove_label(self, item: Issue | PullRequest, name: str) -> None:
        path = f"{self._repo}/issues/{item.number}/labels/{quote(name, safe='')}"
        self._send_unless_refused(404, "DELETE", path)

    def _send_unless_refused(
        self, harmless_status: int, method: str, path: str, body: object = None
    ) -> None:
        try:
            self._client.send(method, path, object, body)
        except ForgeError as error:
            if error.status != harmless_status:
                raise

    # --- issues ----------------------------------------------------------------------------------

    def list_issues(self, label: str) -> list[Issue]:
        # The filter is a list separated by commas, without a way to escape one.
        params = {"state": "open", **_OLDEST_FIRST, **({} if "," in label else {"labels": label})}
        found = self._client.get_pages(f"{self._repo}/issues", api.Issue, params)
        issues = {
            issue.number: issue
            for issue in (_convert_issue(item) for item in found if item.pull_request is None)
            if label.casefold() in map(str.casefold, issue.labels)
        }
        if not issues and not self.has_label(label):
            raise make_missing_label_error(self.location.repository, label)
        return [issues[number] for number in sorted(issues)]

    def get_issue(self, number: int) -> Issue | None:
        issue = self._client.get_optional(f"{self._repo}/issues/{number}", api.Issue)
        # The address of a transferred issue redirects to its new repository.
        if issue is None or issue.pull_request is not None or self._find_other_repository(issue):
            return None
        return _convert_issue(issue)

    def _find_other_repository(self, issue: api.Issue) -> str:
        """Return the repository of `issue`, or "" if it is this one, even under a new name."""
        name = "/".join(issue.repository_url.split("/")[-2:])
        is_same = (
            name.lower() == self.location.repository.lower() or name == self._repository.full_name
        )
        return "" if is_same else name

    def list_links(self, issue: Issue) -> list[IssueLink]:
        return [
            *self._list_links(issue, "blocker", "dependencies/blocked_by", issue.blocker_count),
            *self._list_links(issue, "sub_issue", "sub_issues", issue.sub_issue_count),
        ]

    def _list_links(
        self, issue: Issue, kind: Literal["blocker", "sub_issue"], endpoint: str, count: int | None
    ) -> list[IssueLink]:
        if count == 0 or (count is None and endpoint in self._missing_endpoints):
            return []
        path = f"{self._repo}/issues/{issue.number}/{endpoint}"
        try:
            others = self._client.get_pages(path, api.Issue)
        except ForgeError as error:
            if error.status != 404 or count or self.get_issue(issue.number) is None:
                raise
            # Older versions of Enterprise Server have neither the count nor the endpoint.
            self._missing_endpoints.add(endpoint)
            return []
        return [
            IssueLink(
                kind=kind,
                number=other.number,
                is_open=other.state == "open",
                repository=self._find_other_repository(other),
                url=other.html_url,
            )
            for other in others
        ]

    def find_reopening_ms(self, issue: Issue) -> int:
        path = f"{self._repo}/issues/{issue.number}/events"
        events = list_optional(self._client, path, api.IssueEvent)
        return max(
            (to_ms(event.created_at) for event in events if event.event == "reopened"), default=0
        )

    def get_label_event(self, issue: Issue, label: str) -> LabelEvent | None:
        path = f"{self._repo}/issues/{issue.number}/events"
        events = self._client.get_pages(path, api.IssueEvent)
        labelings = [
            event
            for event in events
            if event.event == "labeled"
            and event.label is not None
            and event.label.name.casefold() == label.casefold()
        ]
        if not labelings:
            return None
        latest = max(labelings, key=lambda event: (event.created_at, event.id))
        # An edit in the second of the labelling counts as later, because no one has read it.
        editors = [
            get_login(event.actor)
            for event in events
            if event.event == "renamed" and event.created_at >= latest.created_at
        ]
        editors += self._client.recall(
            f"editors {issue.number} {latest.id}",
            issue.updated_ms,
            list[str],
            lambda: graphql.list_body_editors(self._client, issue.number, latest.created_at),
            age_s_max=GRAPHQL_AGE_S_MAX,
        )
        return LabelEvent(
            id=str(latest.id),
            actor=get_login(latest.actor),
            created_ms=to_ms(latest.created_at),
            edited_since="yes" if editors else "no",
            editors=tuple(sorted(set(editors))) if all(editors) else (),
        )

    def list_comments(self, item: Issue | PullRequest) -> list[Comment]:
        if isinstance(item, Issue) and item.comment_count == 0:
            return []
        path = f"{self._repo}/issues/{item.number}/comments"
        return [_convert_comment(comment) for comment in self._client.get_pages(path, api.Comment)]

    def create_comment(self, item: Issue | PullRequest, body: str) -> Comment:
        path = f"{self._repo}/issues/{item.number}/comments"
        return _convert_comment(self._client.send("POST", path, api.Comment, {"body": body}))

    def delete_comment(self, item: Issue | PullRequest, comment: Comment) -> None:  # noqa: ARG002 - only GitLab needs it
        self._client.send("DELETE", f"{self._repo}/issues/comments/{comment.id}", object)

    def close_issue(self, issue: Issue) -> None:
        fields = {"state": "closed", "state_reason": "completed"}
        self._client.send("PATCH", f"{self._repo}/issues/{issue.number}", object, fields)

    # --- pull requests ---------------------------------------------------------------------------

    def _list_own_pull_requests(self, **filters: str) -> list[PullRequest]:
        params = {**filters, **_OLDEST_FIRST}
        found = self._client.get_pages(f"{self._repo}/pulls", api.PullRequest, params)
        pulls = {pull.number: pull for pull in map(_convert_pull, found) if not pull.is_from_fork}
        return [pulls[number] for number in sorted(pulls)]

    def list_pull_requests(self, branch_prefix: str) -> list[PullRequest]:
        pulls = self._list_own_pull_requests(state="open")
        return [pull for pull in pulls if pull.branch.startswith(branch_prefix)]

    def get_pull_request(self, number: int) -> PullRequest | None:
        pull = self._client.get_optional(f"{self._repo}/pulls/{number}", api.PullRequest)
        return _convert_pull(pull) if pull else None

    def find_pull_requests(self, branch: str, base: str) -> list[PullRequest]:
        owner = self._repository.full_name.partition("/")[0]
        pulls = self._list_own_pull_requests(state="all", head=f"{owner}:{branch}", base=base)
        return [pull for pull in pulls if (pull.branch, pull.base) == (branch, base)]

    def create_pull_request(
        self, *, branch: str, base: str, title: str, body: str, is_draft: bool
    ) -> PullRequest:
        fields = {"head": branch, "base": base, "title": title, "body": body, "draft": is_draft}
        try:
            created = self._client.send("POST", f"{self._repo}/pulls", api.PullRequest, fields)
        except ForgeError as error:
            # A duplicate has the status of every other validation error.
            for pull in self.find_pull_requests(branch, base) if error.status == 422 else ():
                if pull.state == "open":
                    return pull
            raise
        return _convert_pull(created)

    def update_pull_request(
        self, pull: PullRequest, *, title: str, body: str, is_draft: bool
    ) -> PullRequest:
        path = f"{self._repo}/pulls/{pull.number}"
        updated = self._client.send("PATCH", path, api.PullRequest, {"title": title, "body": body})
        if updated.draft != is_draft:
            graphql.set_draft(self._client, pull.number, updated.node_id, is_draft=is_draft)
        return _convert_pull(msgspec.structs.replace(updated, draft=is_draft))

    def close_pull_request(self, pull: PullRequest) -> None:
        self._client.send("PATCH", f"{self._repo}/pulls/{pull.number}", object, {"state": "closed"})

    def list_reviews(self, pull: PullRequest, trusted: Collection[str] = ()) -> list[Review]:
        path = f"{self._repo}/pulls/{pull.number}"
        reviews = self._client.get_pages(f"{path}/reviews", api.Review)
        reviews = _apply_dismissals(
            reviews,
            list_optional(self._client, f"{self._repo}/issues/{pull.number}/events", api.IssueEvent)
            if any(review.state == "DISMISSED" for review in reviews)
            else [],
        )
        # `author_association` does not say: a member or a collaborator may only read.
        authors = {get_login(review.user) for review in reviews}
        admitted = {
            login
            for login in authors
            if _is_listed(login, trusted)
            or (not login.endswith(graphql.BOT_SUFFIX) and self.can_write(login))
        }
        official = {review.id for review in reviews if get_login(review.user) in admitted}
        found = self._client.get_pages(f"{path}/comments", api.ReviewComment) if official else []
        comments = [comment for comment in found if comment.pull_request_review_id in official]
        resolved = self._list_resolved_threads(pull) if comments else []
        return [
            Review(
                id=str(review.id),
                author=get_login(review.user),
                state=_REVIEW_STATES[review.state],
                body=review.body or "",
                is_official=review.id in official,
                is_dismissed=review.state == "DISMISSED",
                comments=tuple(
                    _convert_review_comment(comment, resolved)
                    for comment in comments
                    if comment.pull_request_review_id == review.id
                ),
                created_ms=to_ms(review.submitted_at),
            )
            for review in reviews
        ]

    def _list_resolved_threads(self, pull: PullRequest) -> list[int]:
        # The comment or review that sends earlier comments to an agent moves the time of update.
        return self._client.recall(
            f"resolved {pull.number}",
            pull.updated_ms,
            list[int],
            lambda: graphql.list_resolved_threads(self._client, pull.number),
        )

    def request_review(self, pull: PullRequest, logins: Sequence[str]) -> None:
        path = f"{self._repo}/pulls/{pull.number}/requested_reviewers"
        # GitHub rejects the whole list if it has the author, most apps or a former collaborator.
        for login in logins:
            self._send_unless_refused(422, "POST", path, {"reviewers": [login]})

    # --- CI --------------------------------------------------------------------------------------

    def list_checks(self, pull: PullRequest) -> list[CiCheck]:
        return self._checks.list_checks(pull.head)

    def read_check_log(self, check: CiCheck) -> str:
        return self._checks.read_log(check)

    def can_set_status(self, pull: PullRequest) -> bool:  # noqa: ARG002 - only GitLab needs it
        return True

    def set_status(self, pull: PullRequest, status: CommitStatus) -> None:
        # GitHub rejects a description that has characters outside the Basic Multilingual Plane.
        description = "".join(char if char <= "\uffff" else "?" for char in status.description)
        fields = {"context": status.name, "state": status.state, "description": description}
        self._client.send("POST", f"{self._repo}/statuses/{pull.head}", object, fields)


def _is_listed(login: str, names: Collection[str]) -> bool:
    """Return whether `names` has `login`, or the name under which GitHub shows that app.

    Only the owner of an account can give its name to an app.
    """
    spellings = {login, login.removesuffix(graphql.BOT_SUFFIX), _DISPLAY_NAMES.get(login, login)}
    return any(name.casefold() in map(str.casefold, spellings) for name in names if name)


def _apply_dismissals(reviews: list[api.Review], events: list[api.IssueEvent]) -> list[api.Review]:
    """Return the submitted `reviews` and the reasons for dismissals, oldest first.

    Only `events` tell which verdict was dismissed. A request for changes is left out, because a
    person has overruled it. An approval keeps its text, because a push can dismiss it.
    """
    overruled = {
        dismissal.review_id
        for event in events
        if (dismissal := event.dismissed_review) and dismissal.state != "approved"
    }
    # Events are numbered separately, so the sign keeps their IDs apart from those of reviews.
    reasons = [
        api.Review(-event.id, event.actor, "COMMENTED", reason, event.created_at)
        for event in events
        if event.dismissed_review and (reason := event.dismissed_review.dismissal_message)
    ]
    kept: list[api.Review] = []
    for review in sorted(reviews + reasons, key=lambda review: to_ms(review.submitted_at)):
        if review.state == "DISMISSED":
            kept = [
                msgspec.structs.replace(old, state=_REPLACED_STATES.get(old.state, old.state))
                if old.user == review.user
                else old
                for old in kept
            ]
        if review.state in _REVIEW_STATES and review.id not in overruled:
            kept.append(review)
    return kept


def _convert_issue(issue: api.Issue) -> Issue:
    blockers, sub_issues = issue.issue_dependencies_summary, issue.sub_issues_summary
    return Issue(
        number=issue.number,
        title=issue.title,
        body=issue.body or "",
        author=get_login(issue.user),
        url=issue.html_url,
        is_open=issue.state == "open",
        labels=issue.list_label_names(),
        updated_ms=to_ms(issue.updated_at),
        comment_count=issue.comments,
        blocker_count=blockers.total_blocked_by if blockers else None,
        sub_issue_count=sub_issues.total if sub_issues else None,
    )


def _convert_comment(comment: api.Comment) -> Comment:
    return Comment(
        id=comment.id,
        author=get_login(comment.user),
        body=comment.body or "",
        created_ms=to_ms(comment.created_at),
        url=comment.html_url,
    )


def _convert_review_comment(comment: api.ReviewComment, resolved: Collection[int]) -> ReviewComment:
    start_line = comment.start_line if comment.line else comment.original_start_line
    return ReviewComment(
        id=str(comment.id),
        body=comment.body,
        path=comment.path,
        line=None if comment.subject_type == "file" else comment.line or comment.original_line,
        # A range from a deleted line to an added one has numbers from two versions of the file.
        start_line=start_line if comment.start_side in {None, comment.side} else None,
        side="old" if comment.side == "LEFT" else "new",
        is_resolved=(comment.in_reply_to_id or comment.id) in resolved,
    )


def _convert_pull(pull: api.PullRequest) -> PullRequest:
    source, target = pull.head.repo, pull.base.repo
    return PullRequest(
        number=pull.number,
        title=pull.title,
        body=pull.body or "",
        author=get_login(pull.user),
        url=pull.html_url,
        state="merged" if pull.merged_at else "open" if pull.state == "open" else "closed",
        is_draft=pull.draft,
        branch=pull.head.ref,
        base=pull.base.ref,
        head=pull.head.sha,
        is_from_fork=source is None or target is None or source.full_name != target.full_name,
        # Until the merge, this field names a test merge that is on no branch.
        merge_commit=(pull.merge_commit_sha or "") if pull.merged_at else "",
        merged_ms=to_ms(pull.merged_at),
        labels=pull.list_label_names(),
        updated_ms=to_ms(pull.updated_at),
    )
