"""A fake GitHub on loopback, and the people around it."""

from __future__ import annotations

import re
import time
from collections.abc import Iterable, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Self

import msgspec
import pytest
from tests.support.forge.bare_repository import BareRepository
from tests.support.forge.github.api import GitHubApi, make_error
from tests.support.forge.github.guard import GRANTS, Guard
from tests.support.forge.github.state import REPOSITORY, GitHubState, Json, Suite, render_user
from tests.support.forge.openapi import load_description
from tests.support.forge.server import FakeServer, Request, Response
from tests.support.forge.world import LABEL, OUTSIDER, OWNER, REVIEWER, ReviewState

from waggle.forge.drivers.github import GitHubDriver
from waggle.forge.http import PAGE_SIZE, HttpClient, HttpOptions
from waggle.forge.model import CheckState, ForgeLocation, ReviewComment
from waggle.forge.tokens import Token

DESCRIPTIONS = Path(__file__).parents[1] / "descriptions/node_modules/@octokit/openapi/generated"
CLOUD, OLDEST_SERVER = "api.github.com", "ghes-3.17"
PROTECTION_HOOK = """#!/bin/sh
[ "$1" != refs/heads/main ] && exit 0
echo "error: GH006: Protected branch update failed for $1." >&2
exit 1
"""

needs_description = pytest.mark.skipif(
    not DESCRIPTIONS.is_dir(), reason="GitHub's API description is missing; run `make test-all`"
)


def _render_comment(comment: ReviewComment) -> Json:
    side = "LEFT" if comment.side == "old" else "RIGHT"
    return {
        "body": comment.body, "path": comment.path,
        "subject_type": "line" if comment.line else "file",
        "line": comment.line or 1, "original_line": comment.line or 1, "side": side,
        "start_line": comment.start_line, "original_start_line": comment.start_line,
        "start_side": side if comment.start_line else None,
    }  # fmt: skip


class GitHubWorld:
    """Implements `ForgeWorld`. The operations that `edition` does not describe answer 404."""

    def __init__(self, directory: Path, edition: str = CLOUD) -> None:
        self.directory = directory
        self.git = BareRepository(directory / "project.git")
        self.git.commit("main", {"README.md": "# Project\n"}, "Start the project")
        hook = self.git.path / "hooks" / "update"
        hook.parent.mkdir(exist_ok=True)
        hook.write_text(PROTECTION_HOOK)
        hook.chmod(0o755)
        self.clone_url = str(self.git.path)
        self.state = GitHubState(self.git)
        self.state.labels.append(LABEL)
        self.api = GitHubApi(self.state)
        self.guard = Guard(self.api)
        self.skipped_ms = 0
        """How far the drivers' clock is ahead. Their pauses advance it and take no time."""
        self._stack = ExitStack()
        self._start_servers(edition)
        self.location = ForgeLocation(kind="github", url=self.server.url, repository=REPOSITORY)
        self.api.url, self.api.api_url = self.server.url, self.location.api_url
        self.api.storage_url = self.storage.url

    def _start_servers(self, edition: str) -> None:
        def refuse(_: Request) -> Response:
            raise make_error(404)

        description = load_description(DESCRIPTIONS / f"{edition}.json")
        routes = self.api.list_routes()
        undescribed = {"POST /api/graphql": self.api.run_graphql}
        if edition != CLOUD:
            for route in [name for name in routes if not description.has_operation(*name.split())]:
                del routes[route]
                undescribed[route.replace(" ", " /api/v3")] = refuse  # type: ignore[assignment]
        self.server = self._stack.enter_context(
            FakeServer(description, routes, "/api/v3", self.guard, undescribed)
        )
        self.storage = self._stack.enter_context(
            FakeServer(description, {}, undescribed={"GET /logs/{job}": self.api.download_log})
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    def get_token(self, kind: str = "valid") -> str:
        return "ghp_wrong" if kind == "wrong" else GRANTS[kind].token

    def skip_time(self, seconds: float) -> None:
        self.skipped_ms += int(seconds * 1000)

    def open_driver(
        self, kind: str = "valid", *, repository: str = "", page_size: int = 0
    ) -> GitHubDriver:
        options = HttpOptions(
            now_ms=lambda: int(time.time() * 1000) + self.skipped_ms, sleep_s=self.skip_time,
            cache_dir=str(self.directory / "cache"), page_size=page_size or PAGE_SIZE,
        )  # fmt: skip
        location = msgspec.structs.replace(self.location, repository=repository or REPOSITORY)
        driver = GitHubDriver(HttpClient(location, Token(self.get_token(kind)), options))
        self._stack.callback(driver.close)
        return driver

    # --- issues ----------------------------------------------------------------------------------

    def create_issue(
        self, title: str, body: str = "", *, author: str = OWNER, labels: Sequence[str] = (LABEL,)
    ) -> int:
        with self.server.lock:
            number = self.state.add_item(title, body, author).number
            for label in labels:
                self.label_issue(number, label)
        return number

    def edit_issue(
        self, number: int, *, title: str | None = None, body: str | None = None, actor: str = OWNER
    ) -> None:
        self.state.edit_item(self.state.items[number], title, body, actor)

    def label_issue(self, number: int, label: str = LABEL, *, actor: str = OWNER) -> None:
        self.state.add_label(self.state.items[number], label, actor)

    def unlabel_issue(self, number: int, label: str = LABEL) -> None:
        self.state.remove_label(self.state.items[number], label, OWNER)

    def close_issue(self, number: int) -> None:
        self.state.set_open(self.state.items[number], is_open=False)

    def reopen_issue(self, number: int) -> None:
        self.state.set_open(self.state.items[number], is_open=True)

    def add_blocker(self, number: int, blocker: int) -> None:
        self.state.items[number].blockers.append(self.state.items[blocker])

    def add_sub_issue(self, number: int, child: int) -> None:
        self.state.items[number].sub_issues.append(self.state.items[child])

    def comment_on_issue(self, number: int, body: str, *, author: str = OWNER) -> None:
        self.state.add_comment(self.state.items[number], body, author)

    # --- pull requests ---------------------------------------------------------------------------

    comment_on_pull_request = comment_on_issue
    close_pull_request = close_issue

    def push_commit(self, branch: str, path: str, text: str) -> str:
        return self.git.commit(branch, {path: text})

    def delete_branch(self, branch: str) -> None:
        self.git.delete_branch(branch)

    def open_fork_pull_request(self, branch: str) -> int:
        head = self.git.commit(f"forks/{branch}", {"fork.txt": "From a fork\n"})
        self.git.delete_branch(f"forks/{branch}")
        with self.server.lock:
            return self.state.add_item(
                "From a fork", "", OUTSIDER, branch=branch, head=head,
                repository=f"{OUTSIDER}/project",
            ).number  # fmt: skip

    def submit_review(
        self,
        number: int,
        state: ReviewState,
        body: str = "",
        *,
        author: str = REVIEWER,
        comments: Sequence[ReviewComment] = (),
    ) -> None:
        self._add_review(number, state, body, author, map(_render_comment, comments))

    def _add_review(
        self, number: int, state: ReviewState, body: str, author: str, comments: Iterable[Json]
    ) -> None:
        with self.server.lock:
            self.state.follow_branches()
            pull, review_id = self.state.items[number], next(self.state.ids)
            assert state == "commented" or author != pull.author, "GitHub refuses the author"
            pull.reviews.append({
                "id": review_id, "user": render_user(author), "state": state.upper(), "body": body,
                "commit_id": pull.head, "submitted_at": self.state.touch(pull),
            })  # fmt: skip
            shared = {"pull_request_review_id": review_id, "user": render_user(author)}
            for comment in comments:
                pull.review_comments.append(comment | shared | {"id": next(self.state.ids)})
            if author in pull.requested_reviewers:
                pull.requested_reviewers.remove(author)

    def dismiss_last_review(self, number: int, message: str | None = None) -> None:
        """Dismiss it as the owner, who must give a `message`, or else as stale after a push."""
        pull = self.state.items[number]
        review = pull.reviews[-1]
        assert message or review["state"] == "APPROVED"
        dismissal = {
            "review_id": review["id"], "state": review["state"].lower(),
            "dismissal_message": message, "dismissal_commit_id": None if message else pull.head,
        }  # fmt: skip
        review["state"] = "DISMISSED"
        self.state.add_event(pull, "review_dismissed", OWNER, dismissed_review=dismissal)

    def reply_to_review_comment(
        self, number: int, comment_id: str, body: str, *, author: str = REVIEWER
    ) -> None:
        """Add a reply, which GitHub wraps in a review of its own."""
        comments = self.state.items[number].review_comments
        [first] = [comment for comment in comments if comment["id"] == int(comment_id)]
        reply = first | {"body": body, "in_reply_to_id": first["id"]}
        self._add_review(number, "commented", "", author, [reply])

    def resolve_review_comment(self, number: int, comment_id: str) -> None:
        self.state.items[number].resolved_threads.add(int(comment_id))

    def list_requested_reviewers(self, number: int) -> list[str]:
        return list(self.state.items[number].requested_reviewers)

    def change_base(self, number: int, base: str) -> None:
        self.state.items[number].base = base
        self.state.add_event(self.state.items[number], "base_ref_changed", OWNER)

    def merge_pull_request(self, number: int) -> None:
        with self.server.lock:
            self.state.follow_branches()
            pull = self.state.items[number]
            assert pull.is_open
            assert not pull.is_draft
            message = f"{pull.title} (#{number})"
            pull.merge_commit = self.git.merge(pull.base, pull.head, message, squash=True)
            self.state.set_open(pull, is_open=False)
            if pull.base == "main":  # closing keywords work only on the default branch
                for closed in re.findall(r"(?i)\b(?:close[sd]?|fix(?:e[sd])?) #(\d+)", pull.body):
                    self.close_issue(int(closed))

    # --- CI --------------------------------------------------------------------------------------

    def add_suite(self, commit: str, workflow: str = "CI", app: str = "github-actions") -> Suite:
        suite = Suite(id=next(self.state.ids), commit=commit, workflow=workflow, app=app)
        self.state.suites.append(suite)
        return suite

    def add_run(self, suite: Suite, name: str, result: str | None, **output: str) -> int:
        """Add a check run to `suite`, replacing one of the same name, and return its ID.

        `result` is a conclusion, `waiting` for a job behind a gate, or None for one that runs.
        """
        run_id, conclusion = next(self.state.ids), None if result == "waiting" else result
        run = {
            "id": run_id, "name": name, "conclusion": conclusion,
            "output": dict.fromkeys(("title", "summary", "text")) | output,
            "status": "completed" if conclusion else result or "in_progress",
            "html_url": f"{self.server.url}/{REPOSITORY}/runs/{run_id}",
        }  # fmt: skip
        suite.replaced_runs += [other for other in suite.runs if other["name"] == name]
        suite.runs = [*(other for other in suite.runs if other["name"] != name), run]
        return run_id

    def publish_report(self, commit: str, name: str, conclusion: str, summary: str) -> None:
        """Create a check run with a workflow's token. It joins the commit's first workflow run."""
        suite = next(suite for suite in self.state.suites if suite.commit == commit)
        report = {
            "id": next(self.state.ids), "name": name, "status": "completed",
            "conclusion": conclusion, "output": {"title": name, "summary": summary, "text": None},
        }  # fmt: skip
        suite.reports = [*(other for other in suite.reports if other["name"] != name), report]

    def report_check(
        self, commit: str, name: str, state: CheckState, *, description: str = "", log: str = ""
    ) -> None:
        with self.server.lock:
            suites = [suite for suite in self.state.suites if suite.commit == commit]
            suite = suites[0] if suites else self.add_suite(commit)
            conclusion = None if state == "pending" else state
            # A job has no description.
            self.state.logs[self.add_run(suite, name, conclusion)] = log or description
