"""The driver for Gitea and Forgejo."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from functools import cached_property, partial
from typing import Literal
from urllib.parse import quote

from waggle.base.utils.text import sanitize_line
from waggle.forge.drivers import gitea_schema as schema
from waggle.forge.drivers.base import HttpDriver
from waggle.forge.drivers.gitea_history import EditHistory
from waggle.forge.errors import ForgeError, make_missing_label_error
from waggle.forge.http import HttpClient, Params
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
    format_repository_id,
)
from waggle.forge.traits import ForgeTraits

LABEL_UPDATE_LAG_MS = 2000
"""Labelling sets the event's time and the issue's time separately, in whole seconds."""

_REVIEW_STATES: dict[str, Literal["approved", "changes_requested", "commented"]] = {
    "APPROVED": "approved", "REQUEST_CHANGES": "changes_requested", "COMMENT": "commented",
}  # fmt: skip


class GiteaDriver(HttpDriver):
    """A `ForgeDriver` for Gitea's API, which has no conditional requests and no rate limit."""

    traits = ForgeTraits(
        kind="gitea",
        hosts={"gitea.com": "gitea.com", "codeberg.org": "codeberg.org"},
        probe_path="/api/v1/version",
        is_probe_response=lambda status, _headers, body: (
            (status == 200 and b'"version"' in body) or b"Only signed in user" in body
        ),
        build_api_url=lambda url: f"{url}/api/v1",
        page_size_parameter="limit",
        token_requirements=(  # noqa: S106 - not a secret
            "the scopes `write:issue`, `write:repository` and `read:user` (in an organization, "
            "also `read:organization`)"
        ),
        list_token_variables=lambda _host, _environ: ["GITEA_TOKEN", "FORGEJO_TOKEN"],
    )

    def __init__(self, client: HttpClient) -> None:
        super().__init__(client)
        self._root = client.repository_path
        self._history = EditHistory(client)
        self._permissions: dict[str, str] = {}

    # --- access and labels -----------------------------------------------------------------------

    @cached_property
    def _repository(self) -> schema.Repository:
        return self._client.get(self._root, schema.Repository)

    def get_access(self) -> Access:
        repository = self._repository
        if not (repository.has_issues and repository.has_pull_requests):
            raise ForgeError(
                "missing_scope",
                f"waggle cannot work with {self.location.repository}, because its issues or pull "
                "requests are turned off. Nothing was changed",
                "Enable the built-in issue tracker and pull requests in the repository's settings.",
            )
        for path in ("issues",) if repository.empty else ("issues", "pulls"):
            self._client.get(f"{self._root}/{path}", object, {"limit": 1})
        permissions = repository.permissions
        if permissions.push and not permissions.admin and self._reading_teams:
            raise self._make_reading_team_error()
        return Access(
            login=self.get_login(),
            can_write=permissions.push and not repository.archived,
            default_branch=repository.default_branch,
            url=repository.html_url,
            repository=repository.full_name,
        )

    def get_login(self) -> str:
        try:
            return self._client.get("/user", schema.User).login
        except ForgeError as error:
            if error.failure == "missing_scope":
                return ""
            raise

    def get_repository_id(self) -> str:
        return format_repository_id(self._repository.id, self._repository.created_at)

    def find_repository_id(self, name: str) -> str | None:
        path = self.traits.build_repository_path(name)
        found = self._client.get_optional(path, schema.Repository)
        return format_repository_id(found.id, found.created_at) if found else None

    @cached_property
    def _assignees(self) -> set[str]:
        """The users with write access, and the members of `_reading_teams`."""
        users = self._client.get(f"{self._root}/assignees", list[schema.User])
        return {user.login.lower() for user in users}

    @cached_property
    def _reading_teams(self) -> list[str]:
        """The teams whose members can be assigned although they cannot write."""
        try:
            teams = self._client.get(f"{self._root}/teams", list[schema.Team])
        except ForgeError as error:
            if error.status == 405:  # the owner is a user
                return []
            raise
        return [team.name for team in teams if team.is_assignable_without_write_access]

    def can_write(self, login: str) -> bool:
        # Only an administrator may ask for another user's permission, so avoid that if possible.
        login = login.lower()
        if login not in self._assignees or not self._reading_teams:
            return login in self._assignees
        if login not in self._permissions:
            self._permissions[login] = self._read_permission(login)
        return self._permissions[login] in {"write", "admin", "owner"}

    def _read_permission(self, login: str) -> str:
        path = f"{self._root}/collaborators/{quote(login)}/permission"
        try:
            return self._client.get(path, schema.CollaboratorPermission).permission
        except ForgeError as error:
            if error.failure == "missing_scope":
                raise self._make_reading_team_error() from None
            raise

    def _make_reading_team_error(self) -> ForgeError:
        return ForgeError(
            "missing_scope",
            f"waggle cannot determine who may write to {self.location.repository}, because Gitea "
            f"lists the read-only team '{sanitize_line(self._reading_teams[0])}' together with "
            "the writers. To be safe, it has passed nobody's text on to an agent",
            "Make the token's user an administrator of the repository, or take away that team's "
            "access to pull requests.",
        )

    def _find_labels(self, name: str) -> list[schema.Label]:
        """Return the labels that have a name, which Gitea does not keep unique."""
        labels = self._client.get_pages(f"{self._root}/labels", schema.Label)
        owner = self.location.repository.partition("/")[0]
        try:
            labels += self._client.get_pages(f"/orgs/{quote(owner)}/labels", schema.Label)
        except ForgeError as error:
            # The owner is a user, or the token lacks the optional scope `read:organization`.
            if error.failure not in {"not_found", "missing_scope"}:
                raise
        return [label for label in labels if label.name == name]

    def has_label(self, name: str) -> bool:
        return bool(self._find_labels(name))

    def create_label(self, name: str, color: str, description: str) -> None:
        # Gitea would create a second label with the same name.
        if not self.has_label(name):
            body = {"name": name, "color": color, "description": description}
            self._client.send("POST", f"{self._root}/labels", object, body)

    def add_label(self, item: Issue | PullRequest, name: str) -> None:
        labels = self._find_labels(name)
        if not labels:  # Gitea would ignore it and report success
            raise make_missing_label_error(self.location.repository, name)
        self._client.send(
            "POST", f"{self._get_path(item)}/labels", object, {"labels": [labels[0].id]}
        )

    def remove_label(self, item: Issue | PullRequest, name: str) -> None:
        for label in self._find_labels(name):
            self._client.send("DELETE", f"{self._get_path(item)}/labels/{label.id}", object)

    # --- issues ----------------------------------------------------------------------------------

    def _get_path(self, item: Issue | PullRequest) -> str:
        """Return the path of an issue, or of the issue that underlies a pull request."""
        return f"{self._root}/issues/{item.number}"

    def list_issues(self, label: str) -> list[Issue]:
        # For a label that it does not know, Gitea drops the filter and returns every issue.
        labels = self._find_labels(label)
        if not labels:
            raise make_missing_label_error(self.location.repository, label)
        params = {"state": "open", "type": "issues"}
        # The filter finds only one of two labels with the same name, and splits a name at commas.
        if len(labels) == 1 and "," not in label:
            params["labels"] = label
        found = self._client.get_pages(f"{self._root}/issues", schema.Issue, params)
        issues = {issue.number: issue.convert() for issue in found}
        return [issue for _, issue in sorted(issues.items()) if label in issue.labels]

    def get_issue(self, number: int) -> Issue | None:
        issue = self._client.get_optional(f"{self._root}/issues/{number}", schema.Issue)
        return issue.convert() if issue and issue.pull_request is None else None

    def list_links(self, issue: Issue) -> list[IssueLink]:
        # Closing a blocker does not update the blocked issue, so only "no blockers" is cached.
        load = partial(self._list_blockers, issue)
        is_blocked = self._client.recall(
            f"blocked {issue.number}", issue.updated_ms, bool, lambda: bool(load())
        )
        return [self._convert_link(blocker) for blocker in load()] if is_blocked else []

    def _list_blockers(self, issue: Issue) -> list[schema.Issue]:
        path = f"{self._get_path(issue)}/dependencies"
        try:
            return self._client.get_pages(path, schema.Issue, until_empty=True)
        except ForgeError as error:
            if error.failure == "not_found":  # the repository has dependencies turned off
                return []
            raise

    def _convert_link(self, blocker: schema.Issue) -> IssueLink:
        other = blocker.repository or schema.Repository(id=0)
        return IssueLink(
            kind="blocker",
            number=blocker.number,
            is_open=blocker.state != "closed",
            repository="" if other.id == self._repository.id else other.full_name or "(hidden)",
            url=blocker.html_url,
        )

    def get_label_event(self, issue: Issue, label: str) -> LabelEvent | None:
        load = partial(self._load_label_event, issue, label)
        key = f"labelling {issue.number} {label}"
        event: LabelEvent | None = self._client.recall(
            key, issue.updated_ms, schema.OptionalLabelEvent, load
        )
        return event

    def _list_events(self, issue: Issue) -> list[schema.Comment]:
        # Gitea filters each page after cutting it, so that even an empty page may not be the last.
        # Without `page` it returns the whole timeline.
        timeline = self._client.get_optional(f"{self._get_path(issue)}/timeline", schema.Timeline)
        return sorted(timeline or (), key=lambda event: event.id)

    def find_reopening_ms(self, issue: Issue) -> int:
        events = (event for event in self._list_events(issue) if event.type == "reopen")
        return max((schema.to_ms(event.created_at) for event in events), default=0)

    def _load_label_event(self, issue: Issue, label: str) -> LabelEvent | None:
        applied, was_renamed = None, False
        for event in self._list_events(issue):
            if event.type == "label" and event.label and event.label.name == label and event.body:
                applied, was_renamed = event, False
            was_renamed |= event.type == "change_title"
        if applied is None:
            return None
        created_ms = schema.to_ms(applied.created_at)
        return LabelEvent(
            id=str(applied.id),
            actor=schema.get_login(applied.user),
            created_ms=created_ms,
            edited_since="yes" if was_renamed else self._check_edited_since(issue, created_ms),
        )

    def _check_edited_since(self, issue: Issue, label_ms: int) -> Literal["no", "yes", "unknown"]:
        if not self._repository.private:
            return self._history.check_edited_since(issue.number, label_ms)
        # Only the time of update is available here, and it hides an edit just after the label.
        # That is accepted, because all authors were given access to the repository.
        # If the label is newer than the issue that was read, so may be the text that it approves.
        return "no" if 0 <= issue.updated_ms - label_ms <= LABEL_UPDATE_LAG_MS else "unknown"

    def list_comments(self, item: Issue | PullRequest) -> list[Comment]:
        if isinstance(item, Issue) and item.comment_count == 0:
            return []
        # This endpoint has no pages.
        comments = self._client.get(f"{self._get_path(item)}/comments", list[schema.Comment])
        return [comment.convert() for comment in sorted(comments, key=lambda comment: comment.id)]

    def create_comment(self, item: Issue | PullRequest, body: str) -> Comment:
        path = f"{self._get_path(item)}/comments"
        return self._client.send("POST", path, schema.Comment, {"body": body}).convert()

    def delete_comment(self, item: Issue | PullRequest, comment: Comment) -> None:  # noqa: ARG002 - only GitLab needs it
        self._client.send("DELETE", f"{self._root}/issues/comments/{comment.id}", object)

    def close_issue(self, issue: Issue) -> None:
        self._client.send("PATCH", self._get_path(issue), object, {"state": "closed"})

    # --- pull requests ---------------------------------------------------------------------------

    def _list_own_pulls(self, params: Params) -> list[PullRequest]:
        """Return the pull requests that are not from forks. Gitea cannot filter by branch."""
        try:
            found = self._client.get_pages(f"{self._root}/pulls", schema.PullRequest, params)
        except ForgeError as error:
            if error.failure == "not_found" and self._repository.empty:
                return []
            raise
        pulls = {pull.number: pull.convert() for pull in found}
        return [pull for _, pull in sorted(pulls.items()) if not pull.is_from_fork]

    def list_pull_requests(self, branch_prefix: str) -> list[PullRequest]:
        pulls = self._list_own_pulls({"state": "open"})
        return [pull for pull in pulls if pull.branch.startswith(branch_prefix)]

    def get_pull_request(self, number: int) -> PullRequest | None:
        pull = self._client.get_optional(f"{self._root}/pulls/{number}", schema.PullRequest)
        return pull.convert() if pull else None

    def find_pull_requests(self, branch: str, base: str) -> list[PullRequest]:
        # This lookup returns an arbitrary match, but it spares a new branch the whole history.
        path = f"{self._root}/pulls/{quote(base, safe='')}/{quote(branch)}"
        if base and self._client.get_optional(path, schema.PullRequest) is None:
            return []
        pulls = self._list_own_pulls({"state": "all", "sort": "oldest"})
        return [pull for pull in pulls if pull.branch == branch and base in {"", pull.base}]

    def create_pull_request(
        self, *, branch: str, base: str, title: str, body: str, is_draft: bool
    ) -> PullRequest:
        title = schema.format_title(title, is_draft=is_draft)
        fields = {"head": branch, "base": base, "title": title, "body": body}
        try:
            pull = self._client.send("POST", f"{self._root}/pulls", schema.PullRequest, fields)
        except ForgeError as error:
            if error.status == 409:
                for existing in self.list_pull_requests(branch):
                    if (existing.branch, existing.base) == (branch, base):
                        return existing
            if error.failure == "not_found":
                raise ForgeError(
                    "rejected",
                    f"no pull request was opened, because {self.location.repository} has no "
                    f"branch {branch} or no branch {base}",
                    "Run `waggle forge sync` again.",
                    status=error.status,
                ) from None
            raise
        return pull.convert()

    def update_pull_request(
        self, pull: PullRequest, *, title: str, body: str, is_draft: bool
    ) -> PullRequest:
        fields = {"title": schema.format_title(title, is_draft=is_draft), "body": body}
        path = f"{self._root}/pulls/{pull.number}"
        return self._client.send("PATCH", path, schema.PullRequest, fields).convert()

    def close_pull_request(self, pull: PullRequest) -> None:
        self._client.send("PATCH", f"{self._root}/pulls/{pull.number}", object, {"state": "closed"})

    def request_review(self, pull: PullRequest, logins: Sequence[str]) -> None:
        path = f"{self._root}/pulls/{pull.number}/requested_reviewers"
        self._client.send("POST", path, object, {"reviewers": list(logins)})

    def list_reviews(self, pull: PullRequest, trusted: Collection[str] = ()) -> list[Review]:
        path = f"{self._root}/pulls/{pull.number}/reviews"
        found = {review.id: review for review in self._client.get_pages(path, schema.Review)}
        submitted = [item for _, item in sorted(found.items()) if item.state in _REVIEW_STATES]
        reviews = (
            review for item in submitted for review in self._split_review(item, path, trusted)
        )
        # Gitea also dismisses a verdict when its author gives another, which withdraws no comment.
        dismissed = {str(item.id) for item in submitted if item.is_withdrawn(submitted)}
        return sorted(
            (review for review in reviews if review.id not in dismissed),
            key=lambda review: review.created_ms,
        )

    def _is_official(self, user: schema.User | None, trusted: Collection[str]) -> bool:
        # Gitea's own `official` is true only for a user's latest approval or rejection.
        login = schema.get_login(user).lower()
        return login in map(str.lower, trusted) or self.can_write(login)

    def _split_review(
        self, review: schema.Review, reviews_path: str, trusted: Collection[str]
    ) -> Iterator[Review]:
        """Yield `review`, and a review for each official reply that Gitea files under it."""
        is_official = self._is_official(review.user, trusted)
        found: list[schema.ReviewComment] = []
        # For a review without a verdict, the count leaves out the comments on changed lines.
        if review.comments_count or (is_official and review.state == "COMMENT"):
            found = self._client.get(
                f"{reviews_path}/{review.id}/comments", list[schema.ReviewComment]
            )
        found.sort(key=lambda comment: comment.id)
        first_by_thread = {comment.thread: comment for comment in reversed(found)}
        own = [
            comment
            for comment in found
            if first_by_thread[comment.thread] is comment and comment.user == review.user
        ]
        yield Review(
            id=str(review.id),
            author=schema.get_login(review.user),
            state=_REVIEW_STATES[review.state],
            body=review.body,
            is_official=is_official,
            # A review is created with its first pending comment, and updated when it is submitted.
            created_ms=schema.to_ms(review.submitted_at if review.dismissed else review.updated_at),
            comments=tuple(comment.convert(comment) for comment in own if is_official),
        )
        for reply in found:
            if reply not in own and self._is_official(reply.user, trusted):
                yield Review(
                    id=f"reply-{reply.id}",
                    author=schema.get_login(reply.user),
                    state="commented",
                    created_ms=schema.to_ms(reply.created_at),
                    comments=(reply.convert(first_by_thread[reply.thread]),),
                )

    # --- CI --------------------------------------------------------------------------------------

    def list_checks(self, pull: PullRequest) -> list[CiCheck]:
        if not pull.head:
            return []
        path = f"{self._root}/commits/{pull.head}/status"
        statuses = self._client.get_pages(path, schema.Status, field="statuses")
        latest = {status.context: status for status in sorted(statuses, key=lambda found: found.id)}
        return [status.convert(pull.head) for _, status in sorted(latest.items())]

    def read_check_log(self, check: CiCheck) -> str:
        try:
            job = self._find_job(check.log_id) if check.log_id else None
        except ForgeError as error:
            # Gitea before 1.25 and Forgejo do not list jobs, and Actions may be turned off.
            if error.failure in {"not_found", "missing_scope", "bad_response"}:
                return ""
            raise
        return self._client.read_log(f"{self._root}/actions/jobs/{job.id}/logs") if job else ""

    def _find_job(self, log_id: str) -> schema.ActionsItem | None:
        """Return the job that a status links to. The numbers in that link are not the API's ids."""
        commit, _, link = log_id.partition("/")
        runs_path = f"{self._root}/actions/runs"
        for run in self._client.get_pages(
            runs_path, schema.ActionsItem, {"head_sha": commit}, field="workflow_runs"
        ):
            if run.html_url.endswith(link.partition("/jobs/")[0]):
                path = f"{runs_path}/{run.id}/jobs"
                jobs = self._client.get_pages(path, schema.ActionsItem, field="jobs")
                return next((job for job in jobs if job.html_url.endswith(link)), None)
        return None

    def can_set_status(self, pull: PullRequest) -> bool:
        return bool(pull.head)

    def set_status(self, pull: PullRequest, status: CommitStatus) -> None:
        body = {"context": status.name, "state": status.state, "description": status.description}
        self._client.send("POST", f"{self._root}/statuses/{pull.head}", object, body)
