"""A `ForgeWorld` on the fake GitLab."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Self

from tests.support.forge.bare_repository import BareRepository
from tests.support.forge.gitlab_api import GitLabApi
from tests.support.forge.gitlab_project import FORK_ID, PROJECT_PATH, GitLabProject, Record
from tests.support.forge.world import LABEL, OUTSIDER, OWNER, REVIEWER, ReviewState, TokenKind

from waggle.forge.drivers.gitlab import GitLabDriver
from waggle.forge.http import PAGE_SIZE, HttpClient, HttpOptions
from waggle.forge.model import CheckState, ForgeLocation, ReviewComment
from waggle.forge.pacer import Pacer
from waggle.forge.tokens import Token
from waggle.interfaces import system

VERDICTS = {
    "approved": "approved this merge request",
    "changes_requested": "requested changes",
    "commented": "left review comments",
}
JOB_STATUSES = {"pending": "running", "success": "success", "failure": "failed"}


def _describe_position(comment: ReviewComment) -> Record:
    def describe_line(line: int | None) -> Record:
        return {"old_line": None, "new_line": None, f"{comment.side}_line": line}

    start, end = describe_line(comment.start_line or comment.line), describe_line(comment.line)
    paths = {"old_path": comment.path, "new_path": comment.path}
    return paths | end | {"position_type": "text", "line_range": {"start": start, "end": end}}


class GitLabWorld:
    """A project in a subgroup, on a GitLab that is installed under a path."""

    def __init__(self, directory: Path, now_ms: Callable[[], int] = system.now_ms) -> None:
        self.repository = BareRepository(directory / "project.git")
        self.repository.commit("main", {"README.md": "A project.\n"})
        self.clone_url = str(self.repository.path)
        self.project = GitLabProject(self.repository, now_ms)
        api = GitLabApi(self.project)
        self.server = api.server
        self.throttle = api.throttle
        self.location = ForgeLocation(kind="gitlab", url=api.url, repository=PROJECT_PATH)
        self._cache_dir = str(directory / "cache")
        self._stack = ExitStack()
        self._stack.enter_context(self.server)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    def get_token(self, kind: TokenKind = "valid") -> str:
        return f"glpat-{kind}"

    def open_driver(
        self,
        kind: TokenKind = "valid",
        *,
        repository: str = "",
        page_size: int = 0,
        token: str = "",
        pacer: Pacer | None = None,
        cache: str = "",
    ) -> GitLabDriver:
        location = ForgeLocation(
            kind="gitlab", url=self.location.url, repository=repository or PROJECT_PATH
        )
        options = HttpOptions(
            now_ms=self.project.now_ms,
            pacer=pacer or Pacer(),
            sleep_s=lambda _: None,
            cache_dir=self._cache_dir + cache,
            page_size=page_size or PAGE_SIZE,
        )
        driver = GitLabDriver(HttpClient(location, Token(token or self.get_token(kind)), options))
        self._stack.callback(driver.close)
        return driver

    # --- issues ----------------------------------------------------------------------------------

    def create_issue(
        self, title: str, body: str = "", *, author: str = OWNER, labels: Sequence[str] = (LABEL,)
    ) -> int:
        with self.server.lock:
            issue = self.project.create_issue(title, body, author)
            for label in labels:
                self.project.change_label(issue, label, OWNER, "add")
            return int(issue.record["iid"])

    def edit_issue(
        self, number: int, *, title: str | None = None, body: str | None = None, actor: str = OWNER
    ) -> None:
        with self.server.lock:
            self.project.edit_text(self.project.issues[number], actor, title, body)

    def label_issue(self, number: int, label: str = LABEL, *, actor: str = OWNER) -> None:
        with self.server.lock:
            self.project.change_label(self.project.issues[number], label, actor, "add")

    def unlabel_issue(self, number: int, label: str = LABEL) -> None:
        with self.server.lock:
            self.project.change_label(self.project.issues[number], label, OWNER, "remove")

    def close_issue(self, number: int) -> None:
        self.project.change_state(self.project.issues[number], "closed")

    def reopen_issue(self, number: int) -> None:
        self.project.change_state(self.project.issues[number], "reopened")

    def add_blocker(self, number: int, blocker: int) -> None:
        blocked, blocking = self.project.issues[number], self.project.issues[blocker]
        blocked.links.append(("is_blocked_by", blocking))
        blocking.links.append(("blocks", blocked))

    def add_sub_issue(self, number: int, child: int) -> None:
        self.project.issues[number].children.append(self.project.issues[child])

    def comment_on_issue(self, number: int, body: str, *, author: str = OWNER) -> None:
        with self.server.lock:
            self.project.add_note(self.project.issues[number], author, body)

    # --- branches and merge requests -------------------------------------------------------------

    def push_commit(self, branch: str, path: str, text: str) -> str:
        return self.repository.commit(branch, {path: text})

    def delete_branch(self, branch: str) -> None:
        self.repository.delete_branch(branch)

    def open_fork_pull_request(self, branch: str) -> int:
        with self.server.lock:
            item = self.project.create_merge_request(branch, "main", "Fork", "", OUTSIDER, FORK_ID)
            item.record["sha"] = self.repository.resolve("main")
            return int(item.record["iid"])

    def comment_on_pull_request(self, number: int, body: str, *, author: str = OWNER) -> None:
        with self.server.lock:
            self.project.add_note(self.project.merge_requests[number], author, body)

    def submit_review(
        self,
        number: int,
        state: ReviewState,
        body: str = "",
        *,
        author: str = REVIEWER,
        comments: Sequence[ReviewComment] = (),
    ) -> None:
        with self.server.lock:
            self.project.refresh_merge_requests()
            item = self.project.merge_requests[number]
            for comment in comments:
                position = _describe_position(comment)
                fields = {"type": "DiffNote", "position": position, "resolved": False}
                self.project.add_note(item, author, comment.body, **fields)
            if body:
                self.project.add_note(item, author, body)
            if body or state != "commented":  # A single comment on a line leaves no verdict.
                self.project.add_note(item, author, VERDICTS[state], system=True)
                item.requested_reviewers.discard(author)
            if state == "approved":
                item.approvers.add(author)
            elif state == "changes_requested":
                item.approvers.discard(author)

    def _find_note(self, number: int, comment_id: str) -> Record:
        notes = self.project.merge_requests[number].notes
        return next(note for note in notes if str(note["id"]) == comment_id)

    def reply_to_review_comment(
        self, number: int, comment_id: str, body: str, *, author: str = REVIEWER
    ) -> None:
        """Add a note to a thread, from which it inherits the position."""
        with self.server.lock:
            first = self._find_note(number, comment_id)
            fields = {name: first[name] for name in ("type", "position", "resolved")}
            self.project.add_note(self.project.merge_requests[number], author, body, **fields)

    def resolve_review_comment(self, number: int, comment_id: str) -> None:
        """Resolve every note of a thread. Here, those notes share one position object."""
        with self.server.lock:
            position = self._find_note(number, comment_id)["position"]
            for note in self.project.merge_requests[number].notes:
                if note.get("position") is position:
                    note["resolved"] = True

    def list_requested_reviewers(self, number: int) -> list[str]:
        return sorted(self.project.merge_requests[number].requested_reviewers)

    def change_base(self, number: int, base: str) -> None:
        with self.server.lock:
            self.project.update_item(self.project.merge_requests[number], target_branch=base)

    def report_check(
        self, commit: str, name: str, state: CheckState, *, description: str = "", log: str = ""
    ) -> None:
        """Report a job of GitLab CI, or a status of another CI system if there is a description."""
        with self.server.lock:
            project = self.project
            pipeline = project.find_pipeline(commit) or project.create_pipeline(commit, "branch")
            kind = "external" if description and not log else "build"
            fields = {"kind": kind, "description": description or None, "log": log}
            project.add_job(pipeline, name, JOB_STATUSES[state], **fields)

    def merge_pull_request(self, number: int) -> None:
        with self.server.lock:
            self.project.refresh_merge_requests()
            self.project.merge(self.project.merge_requests[number])

    def close_pull_request(self, number: int) -> None:
        with self.server.lock:
            self.project.refresh_merge_requests()
            self.project.update_item(self.project.merge_requests[number], state="closed")
