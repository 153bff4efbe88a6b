"""The driver for GitLab.com and self-managed GitLab."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import cached_property, partial
from itertools import islice
from urllib.parse import quote

from waggle.forge.drivers import gitlab_responses as responses
from waggle.forge.drivers.base import list_optional
from waggle.forge.drivers.gitlab_notes import build_reviews, has_approval, list_editors
from waggle.forge.drivers.gitlab_pipelines import GitLabPipelines
from waggle.forge.drivers.gitlab_text import escape_quick_actions, format_title
from waggle.forge.errors import ForgeError, make_bad_response_error, make_missing_label_error
from waggle.forge.http import PAGES_MAX, HttpClient, Params
from waggle.forge.model import (
    Access,
    Comment,
    Issue,
    IssueLink,
    LabelEvent,
    PullRequest,
    Review,
    format_repository_id,
)
from waggle.forge.tokens import read_host
from waggle.forge.traits import ForgeTraits

WORK_ITEMS_PER_QUERY = 100
MEMBER_QUERIES_MAX = 3
"""After asking about this many users one by one, a round tries to list all members."""
TOUCH_INTERVAL_MS = 60_000
"""For this long after an update, a note or a label need not move an issue's time of update.

See app/models/concerns/throttled_touch.rb in GitLab.
"""
SETTLED_AGE_S_MAX = 3600
"""How long to remember the details of an issue that were read after that interval."""

_CONFLICT = 409
_OLDEST_FIRST = {"order_by": "created_at", "sort": "asc"}
"""In this order, an item that is created between two pages does not shift the others."""
_LINK_HINTS_QUERY = """
query($path: ID!, $iids: [String!]) {
  project(fullPath: $path) { workItems(iids: $iids, first: 100) { nodes { iid widgets {
    ... on WorkItemWidgetHierarchy { hasChildren }
    ... on WorkItemWidgetLinkedItems { linkedItems { nodes { linkType } } }
  } } } }
}"""
_CHILDREN_QUERY = """
query($path: ID!, $iids: [String!], $after: String) {
  project(fullPath: $path) { workItems(iids: $iids) { nodes { iid widgets {
    ... on WorkItemWidgetHierarchy { children(after: $after) {
      nodes { iid state webUrl namespace { fullPath } }
      pageInfo { hasNextPage endCursor }
    } }
  } } } }
}"""


def _list_token_variables(host: str, environ: Mapping[str, str]) -> list[str]:
    """Return the variables whose token `glab` would send to `host`."""
    chosen = read_host(environ, "GITLAB_HOST", "GITLAB_URI", "CI_SERVER_URL", default="gitlab.com")
    return ["GITLAB_TOKEN", "GITLAB_ACCESS_TOKEN"] if host == chosen else []


class GitLabDriver(GitLabPipelines):
    """A `ForgeDriver` for one GitLab project.

    Confidential issues and internal notes are left out. Their text would otherwise reach the log
    and merge requests, which people can read who may not see the originals.
    """

    traits = ForgeTraits(
        kind="gitlab",
        hosts=dict.fromkeys(("gitlab.com", "altssh.gitlab.com", "www.gitlab.com"), "gitlab.com"),
        probe_path="/api/v4/version",
        is_probe_response=lambda _status, _headers, body: (
            b'"revision"' in body or b'"401 Unauthorized"' in body
        ),
        build_api_url=lambda url: f"{url}/api/v4",
        build_repository_path=lambda name: f"/projects/{quote(name, safe='')}",
        write_interval_ms=1000,  # gitlab.com allows 60 comments a minute
        pull_request_prefix="!",
        token_requirements="the `api` scope",  # noqa: S106 - not a secret
        list_token_variables=_list_token_variables,
        unusable_tokens={"CI_JOB_TOKEN": "cannot read issues or open merge requests"},
        token_command="glab config get token --host",  # noqa: S106 - not a secret
        login_command="glab auth login --hostname",
        refresh_command="glab auth status --hostname",
        has_default_token=True,
    )

    def __init__(self, client: HttpClient) -> None:
        super().__init__(client)
        self._can_write_by_login: dict[str, bool] = {}
        self._commented_paths: set[str] = set()
        self._notes_for_reviews: tuple[PullRequest, list[responses.Note]] | None = None
        """A merge request whose comments were just read. The same notes have its reviews."""

    def _get_path(self, item: Issue | PullRequest) -> str:
        """Return the resource of `item`. Issues and merge requests are numbered separately."""
        kind = "issues" if isinstance(item, Issue) else "merge_requests"
        return f"{self._project}/{kind}/{item.number}"

    # --- access and labels -----------------------------------------------------------------------

    @cached_property
    def _repository(self) -> responses.Project:
        return self._client.get(self._project, responses.Project)

    def get_access(self) -> Access:
        login, project = self.get_login(), self._repository
        for kind in ("issues", "merge_requests"):
            self._client.get(f"{self._project}/{kind}", object, {"per_page": 1})
        return Access(
            login=login,
            can_write=not project.archived and self.can_write(login) and not self._is_read_only(),
            default_branch=project.default_branch or "",
            url=project.web_url,
            repository=project.path_with_namespace,
        )

    def _is_read_only(self) -> bool:
        """Return whether the token's scopes are known to forbid writing."""
        try:
            scopes = self._client.get("/personal_access_tokens/self", responses.AccessToken).scopes
        except ForgeError as error:
            if error.status in {400, 401, 403, 404}:
                return False  # An OAuth token, such as one from `glab`, cannot describe itself.
            raise
        return "read_api" in scopes and "api" not in scopes

    def get_login(self) -> str:
        return self._client.get("/user", responses.User).username

    def get_repository_id(self) -> str:
        return format_repository_id(self._repository.id, self._repository.created_at)

    def find_repository_id(self, name: str) -> str | None:
        path = self.traits.build_repository_path(name)
        found = self._client.get_optional(path, responses.Project)
        return format_repository_id(found.id, found.created_at) if found else None

    @property
    def _members_path(self) -> str:
        return f"{self._project}/members/all"  # includes those who inherit a role from a group

    @cached_property
    def _all_members(self) -> list[responses.Member] | None:
        """The members if they fit one page, so that one request answers for every commenter."""
        first, *more = islice(self._client.iter_pages(self._members_path, responses.Member), 2)
        return None if more else first

    def can_write(self, login: str) -> bool:
        if login and login not in self._can_write_by_login:
            members = None
            if len(self._can_write_by_login) >= MEMBER_QUERIES_MAX:
                members = self._all_members
            if members is None:
                query = {"query": login}  # it matches loosely
                members = self._client.get_pages(self._members_path, responses.Member, query)
            self._can_write_by_login[login] = any(
                member.can_write and member.username.lower() == login.lower() for member in members
            )
        return self._can_write_by_login.get(login, False)

    def has_label(self, name: str) -> bool:
        params = {"search": name, "include_ancestor_groups": "true"}
        labels = self._client.get_pages(f"{self._project}/labels", responses.Label, params)
        return any(label.name == name for label in labels)

    def create_label(self, name: str, color: str, description: str) -> None:
        if self.has_label(name):
            return
        body = {"name": name, "color": color, "description": description}
        try:
            self._client.send("POST", f"{self._project}/labels", object, body)
        except ForgeError as error:
            if error.status != _CONFLICT:
                raise

    def add_label(self, item: Issue | PullRequest, name: str) -> None:
        self._client.send("PUT", self._get_path(item), object, {"add_labels": [name]})

    def remove_label(self, item: Issue | PullRequest, name: str) -> None:
        self._client.send("PUT", self._get_path(item), object, {"remove_labels": [name]})

    # --- issues ----------------------------------------------------------------------------------

    def list_issues(self, label: str) -> list[Issue]:
        # As a filter, "None" means issues without labels, whereas "Any" includes what is wanted.
        wanted = "Any" if label.lower() == "none" else label
        params = {"labels": wanted, "state": "opened", "confidential": "false", **_OLDEST_FIRST}
        listed = self._client.get_pages(f"{self._project}/issues", responses.ProjectIssue, params)
        issues = {issue.iid: issue for issue in listed if label in issue.labels}
        if not issues and not self.has_label(label):
            raise make_missing_label_error(self.location.repository, label)
        numbers = sorted(issues)
        hints = {item.iid: item for item in self._query_work_items(_LINK_HINTS_QUERY, numbers)}
        return [issues[number].to_issue(hints.get(str(number))) for number in numbers]

    def get_issue(self, number: int) -> Issue | None:
        path = f"{self._project}/issues/{number}"
        issue = self._client.get_optional(path, responses.ProjectIssue)
        if issue is None or issue.confidential or issue.moved_to_id is not None:
            return None
        return issue.to_issue()

    def list_links(self, issue: Issue) -> list[IssueLink]:
        links: list[IssueLink] = []
        repository = self.location.repository
        if issue.blocker_count != 0:
            # This endpoint has no pages.
            linked = self._client.get(f"{self._get_path(issue)}/links", list[responses.LinkedIssue])
            links += [o.to_blocker(repository) for o in linked if o.link_type == "is_blocked_by"]
        if issue.sub_issue_count != 0:
            links += [child.to_sub_issue(repository) for child in self._iter_children(issue)]
        return links

    def _iter_children(self, issue: Issue) -> Iterator[responses.ChildItem]:
        cursor = None
        for _ in range(PAGES_MAX):
            items = self._query_work_items(_CHILDREN_QUERY, [issue.number], after=cursor)
            page = next((w.children for item in items for w in item.widgets if w.children), None)
            if page is None:
                return
            yield from page.nodes
            if not (page.page_info and page.page_info.has_next_page):
                return
            cursor = page.page_info.end_cursor
        reason = f"the list of child items has more than {PAGES_MAX} pages"
        raise make_bad_response_error(self.location, "POST /api/graphql", reason)

    def _query_work_items(
        self, query: str, numbers: Sequence[int], **variables: object
    ) -> list[responses.WorkItem]:
        """Run a GraphQL query about the issues `numbers`. Its errors arrive with status 200."""
        url = f"{self.location.url}/api/graphql"
        items: list[responses.WorkItem] = []
        for start in range(0, len(numbers), WORK_ITEMS_PER_QUERY):
            iids = [str(number) for number in numbers[start : start + WORK_ITEMS_PER_QUERY]]
            body = {
                "query": query,
                "variables": {"path": self.location.repository, "iids": iids, **variables},
            }
            result = self._client.send("POST", url, responses.QueryResult, body, is_write=False)
            project = result.data and result.data.project
            if result.errors or not project or not project.work_items:
                problems = "; ".join(problem.message for problem in result.errors)
                reason = self._client.clean_text(problems) or "it has no work items"
                raise make_bad_response_error(self.location, "POST /api/graphql", reason)
            items += project.work_items.nodes
        return items

    def get_label_event(self, issue: Issue, label: str) -> LabelEvent | None:
        load = partial(self._read_label_event, issue, label)
        if not self._client.has_settled(issue.updated_ms, TOUCH_INTERVAL_MS):
            return load()
        # The event approves a text, so it is never recalled for another one.
        key = f"labelling {(issue.number, label, issue.title, issue.body)!r}"
        events = self._client.recall(
            key, issue.updated_ms, list[LabelEvent | None], lambda: [load()],
            age_s_max=SETTLED_AGE_S_MAX,
        )  # fmt: skip
        return events[0]

    def _read_label_event(self, issue: Issue, label: str) -> LabelEvent | None:
        path = f"{self._get_path(issue)}/resource_label_events"
        events = [
            event
            for event in self._client.get_pages(path, responses.ResourceLabelEvent)
            if event.action == "add" and event.label and event.label.name == label
        ]
        if not events:
            return None
        event = max(events, key=lambda event: (event.created_at, event.id))
        editors = list_editors(event, self._list_notes(issue))
        return LabelEvent(
            id=str(event.id),
            actor=responses.get_login(event.user),
            created_ms=responses.convert_time(event.created_at),
            edited_since="yes" if editors else "no",
            editors=editors,
        )

    def find_reopening_ms(self, issue: Issue) -> int:
        path = f"{self._get_path(issue)}/resource_state_events"
        events = list_optional(self._client, path, responses.ResourceStateEvent)
        times = (event.created_at for event in events if event.state == "reopened")
        return max(map(responses.convert_time, times), default=0)

    def _list_notes(self, item: Issue | PullRequest) -> list[responses.Note]:
        """Return all notes, oldest first."""
        # Notes that the token may not see leave gaps, so a full last page need not look full. With
        # the newest first, a new note changes every page, and no cached page can hide it.
        params = {"order_by": "created_at", "sort": "desc"}
        notes = self._client.get_pages(f"{self._get_path(item)}/notes", responses.Note, params)
        unique = {note.id: note for note in notes}
        return sorted(unique.values(), key=lambda note: (note.created_at, note.id))

    def list_comments(self, item: Issue | PullRequest) -> list[Comment]:
        path = self._get_path(item)
        count = item.comment_count if isinstance(item, Issue) else None
        if count is None or path in self._commented_paths:
            return self._read_comments(item)
        if count == 0:
            return []
        # Until the issue has settled, only the count shows a new comment. Nothing shows an edit,
        # so the comments are read once more afterwards.
        is_settled = self._client.has_settled(item.updated_ms, TOUCH_INTERVAL_MS)
        key, load = f"{path} {count} comments {is_settled}", partial(self._read_comments, item)
        return self._client.recall(
            key, item.updated_ms, list[Comment], load, age_s_max=SETTLED_AGE_S_MAX
        )

    def _read_comments(self, item: Issue | PullRequest) -> list[Comment]:
        notes = self._list_notes(item)
        if isinstance(item, PullRequest):
            self._notes_for_reviews = (item, notes)
        return [
            note.to_comment(item.url)
            for note in notes
            if note.is_public_comment and note.position is None
        ]

    def create_comment(self, item: Issue | PullRequest, body: str) -> Comment:
        path, fields = self._get_path(item), {"body": escape_quick_actions(body)}
        self._commented_paths.add(path)
        note = self._client.send("POST", f"{path}/notes", responses.Note, fields)
        return note.to_comment(item.url)

    def delete_comment(self, item: Issue | PullRequest, comment: Comment) -> None:
        self._client.send("DELETE", f"{self._get_path(item)}/notes/{comment.id}", object)

    def close_issue(self, issue: Issue) -> None:
        self._client.send("PUT", self._get_path(issue), object, {"state_event": "close"})

    # --- merge requests --------------------------------------------------------------------------

    def _list_merge_requests(self, params: Params) -> list[PullRequest]:
        path, params = f"{self._project}/merge_requests", {**params, **_OLDEST_FIRST}
        listed = self._client.get_pages(path, responses.MergeRequest, params)
        pulls = {request.iid: request.to_pull_request() for request in listed}
        return [pulls[number] for number in sorted(pulls) if not pulls[number].is_from_fork]

    def list_pull_requests(self, branch_prefix: str) -> list[PullRequest]:
        pulls = self._list_merge_requests({"state": "opened"})
        return [pull for pull in pulls if pull.branch.startswith(branch_prefix)]

    def get_pull_request(self, number: int) -> PullRequest | None:
        path = f"{self._project}/merge_requests/{number}"
        request = self._client.get_optional(path, responses.MergeRequest)
        return request.to_pull_request() if request else None

    def find_pull_requests(self, branch: str, base: str) -> list[PullRequest]:
        params = {"state": "all", "source_branch": branch}
        return [pull for pull in self._list_merge_requests(params) if base in {"", pull.base}]

    def create_pull_request(
        self, *, branch: str, base: str, title: str, body: str, is_draft: bool
    ) -> PullRequest:
        head = self._resolve_branch(branch)
        fields = {
            "source_branch": branch,
            "target_branch": base,
            "title": format_title(title, is_draft=is_draft),
            "description": escape_quick_actions(body),
            "remove_source_branch": True,
        }
        path = f"{self._project}/merge_requests"
        try:
            request = self._client.send("POST", path, responses.MergeRequest, fields)
        except ForgeError as error:
            existing = self.find_pull_requests(branch, base) if error.status == _CONFLICT else []
            if pull := next((pull for pull in existing if pull.state == "open"), None):
                return pull
            raise
        # GitLab fills in the head after it has answered.
        return request.to_pull_request(default_head=head)

    def _resolve_branch(self, branch: str) -> str:
        """Return the head of `branch`. Some GitLab versions open a merge request without one."""
        path = f"{self._project}/repository/branches/{quote(branch, safe='')}"
        found = self._client.get_optional(path, responses.Branch)
        if found is None:
            raise ForgeError(
                "rejected",
                f"the branch {branch} is not on GitLab, so no merge request was opened",
                "Run `waggle forge sync` again, which pushes the branch.",
            )
        return found.commit.id

    def update_pull_request(
        self, pull: PullRequest, *, title: str, body: str, is_draft: bool
    ) -> PullRequest:
        fields = {
            "title": format_title(title, is_draft=is_draft),
            "description": escape_quick_actions(body),
        }
        request = self._client.send("PUT", self._get_path(pull), responses.MergeRequest, fields)
        return request.to_pull_request(default_head=pull.head)

    def close_pull_request(self, pull: PullRequest) -> None:
        self._client.send("PUT", self._get_path(pull), object, {"state_event": "close"})

    def list_reviews(self, pull: PullRequest, trusted: Collection[str] = ()) -> list[Review]:
        kept, self._notes_for_reviews = self._notes_for_reviews, None
        notes = kept[1] if kept and kept[0] is pull else self._list_notes(pull)
        approvers: set[str] = set()
        if has_approval(notes):
            approvals = self._client.get(f"{self._get_path(pull)}/approvals", responses.Approvals)
            approvers = {approval.user.username for approval in approvals.approved_by}
        names = {login.lower() for login in trusted}
        return build_reviews(
            notes, approvers, lambda login: login.lower() in names or self.can_write(login)
        )

    def request_review(self, pull: PullRequest, logins: Sequence[str]) -> None:
        """Run a quick action, which leaves no comment. The REST API cannot ask a second time."""
        body = " ".join(["/request_review", *(f"@{login}" for login in logins)])
        self._client.send("POST", f"{self._get_path(pull)}/notes", object, {"body": body})
