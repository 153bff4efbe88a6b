"""A `ForgeWorld` on a real Gitea. Import `gitea_server` and `gitea_world` in a conftest.py."""

from __future__ import annotations

import base64
import itertools
import shutil
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace
from tests.support.forge.gitea_server import GiteaServer, run_gitea
from tests.support.forge.world import BOT, LABEL, OUTSIDER, OWNER, REVIEWER, ReviewState, TokenKind

from waggle.base.utils.polling import iter_poll_intervals
from waggle.forge.driver import ForgeDriver
from waggle.forge.drivers.gitea import GiteaDriver
from waggle.forge.http import PAGE_SIZE, HttpClient, HttpOptions
from waggle.forge.model import CheckState, ForgeLocation, ReviewComment
from waggle.forge.tokens import Token
from waggle.interfaces.system import now_ms, sleep_s

_REVIEW_EVENTS = {
    "approved": "APPROVED", "changes_requested": "REQUEST_CHANGES", "commented": "COMMENT",
}  # fmt: skip
_BACKGROUND_TIMEOUT_S = 180.0
_repository_numbers = itertools.count(1)


def _poll_until(condition: Callable[[], object]) -> None:
    """Wait for something that Gitea does in the background."""
    intervals, deadline = iter_poll_intervals(), time.monotonic() + _BACKGROUND_TIMEOUT_S
    while not condition():
        assert time.monotonic() < deadline, f"Gitea never reached {condition}"
        time.sleep(next(intervals))


class GiteaWorld:
    """A new repository on a shared server. Only the owner may push to `main`."""

    def __init__(self, server: GiteaServer, cache_dir: Path) -> None:
        self.server = server
        self._cache_dir = cache_dir
        self._drivers: list[ForgeDriver] = []
        self._edited_s: dict[int, int] = {}
        self._name = f"project-{next(_repository_numbers)}"
        repository = f"{OWNER}/{self._name}"
        self.location = ForgeLocation(kind="gitea", url=server.url, repository=repository)
        credentials = f"://{BOT}:{self.get_token()}@"
        self.clone_url = f"{server.url.replace('://', credentials)}/{repository}.git"
        """A URL with which git pushes as the bot."""
        server.create_repository(self._name)
        for login in (REVIEWER, BOT):
            self.call("PUT", f"/collaborators/{login}", {"permission": "write"})
        self.call("POST", "/labels", {"name": LABEL, "color": "#ffcc00"})
        protection = {
            "rule_name": "main", "enable_push": True, "enable_push_whitelist": True,
            "push_whitelist_usernames": [OWNER],
        }  # fmt: skip
        self.call("POST", "/branch_protections", protection)

    def call(self, method: str, path: str, body: object = None, *, login: str = OWNER) -> Any:
        """Call the API with a path that is relative to the repository."""
        return self.server.call(login, method, self._get_path(path), body)

    def rename(self, name: str) -> None:
        """Rename the repository. `clone_url` keeps the former name."""
        self.call("PATCH", "", {"name": name})
        self._name = name
        self.location = replace(self.location, repository=f"{OWNER}/{name}")

    def _get_path(self, path: str) -> str:
        return f"/repos/{self.location.repository}{path}"

    def _exists(self, path: str) -> bool:
        return self.server.request(OWNER, "GET", self._get_path(path)).is_success

    def close(self) -> None:
        for driver in self._drivers:
            driver.close()

    def get_token(self, kind: TokenKind = "valid") -> str:
        return "0123456789" * 4 if kind == "wrong" else self.server.bot_tokens[kind]

    def open_driver(
        self, kind: TokenKind = "valid", *, repository: str = "", page_size: int = 0
    ) -> ForgeDriver:
        location = ForgeLocation(
            kind="gitea", url=self.server.url, repository=repository or self.location.repository
        )
        options = HttpOptions(
            now_ms=now_ms,
            sleep_s=sleep_s,
            cache_dir=str(self._cache_dir),
            page_size=page_size or PAGE_SIZE,
        )
        self._drivers.append(
            GiteaDriver(HttpClient(location, Token(self.get_token(kind)), options))
        )
        return self._drivers[-1]

    # --- issues ----------------------------------------------------------------------------------

    def create_issue(
        self, title: str, body: str = "", *, author: str = OWNER, labels: Sequence[str] = (LABEL,)
    ) -> int:
        issue = self.call("POST", "/issues", {"title": title, "body": body}, login=author)
        for label in labels:
            self.label_issue(issue["number"], label)
        return int(issue["number"])

    def edit_issue(
        self, number: int, *, title: str | None = None, body: str | None = None, actor: str = OWNER
    ) -> None:
        fields = {"title": title, "body": body}
        changes = {name: value for name, value in fields.items() if value is not None}
        self.call("PATCH", f"/issues/{number}", changes, login=actor)
        self._edited_s[number] = now_ms() // 1000

    def label_issue(self, number: int, label: str = LABEL, *, actor: str = OWNER) -> None:
        # Gitea counts in whole seconds, and an edit in the label's second counts as later.
        _poll_until(lambda: now_ms() // 1000 > self._edited_s.get(number, 0))
        labels = {"labels": [self._ensure_label(label)]}
        self.call("POST", f"/issues/{number}/labels", labels, login=actor)

    def unlabel_issue(self, number: int, label: str = LABEL) -> None:
        self.call("DELETE", f"/issues/{number}/labels/{self._ensure_label(label)}")

    def _ensure_label(self, name: str) -> int:
        found = [label for label in self.call("GET", "/labels") if label["name"] == name]
        label = found[0] if found else self.call("POST", "/labels", {"name": name, "color": "#ccc"})
        return int(label["id"])

    def close_issue(self, number: int) -> None:
        self.call("PATCH", f"/issues/{number}", {"state": "closed"})

    def reopen_issue(self, number: int) -> None:
        self.call("PATCH", f"/issues/{number}", {"state": "open"})

    def add_blocker(self, number: int, blocker: int) -> None:
        link = {"owner": OWNER, "repo": self._name, "index": blocker}
        self.call("POST", f"/issues/{number}/dependencies", link)

    def comment_on_issue(self, number: int, body: str, *, author: str = OWNER) -> None:
        self.call("POST", f"/issues/{number}/comments", {"body": body}, login=author)

    # --- branches and pull requests --------------------------------------------------------------

    def _list_open_pulls(self, branch: str) -> list[Any]:
        pulls = self.call("GET", "/pulls?state=open&limit=50")
        return [
            pull
            for pull in pulls
            if pull["head"]["label"] == branch
            and pull["head"]["repo_id"] == pull["base"]["repo_id"]
        ]

    def push_commit(self, branch: str, path: str, text: str) -> str:
        base = branch if self._exists(f"/branches/{branch}") else "main"
        change = {"branch": base, "new_branch": branch, "content": _encode_text(text)}
        old = self.server.request(OWNER, "GET", self._get_path(f"/contents/{path}?ref={base}"))
        if old.is_success:
            change["sha"] = old.json()["sha"]
        result = self.call("PUT" if old.is_success else "POST", f"/contents/{path}", change)
        commit = str(result["commit"]["sha"])
        _poll_until(lambda: all(p["head"]["sha"] == commit for p in self._list_open_pulls(branch)))
        return commit

    def delete_branch(self, branch: str) -> None:
        self.call("DELETE", f"/branches/{branch}")
        _poll_until(lambda: not self._list_open_pulls(branch))

    def open_fork_pull_request(self, branch: str) -> int:
        fork = f"/repos/{OUTSIDER}/{self._name}"
        if not self.server.request(OUTSIDER, "GET", fork).is_success:
            self.call("POST", "/forks", {}, login=OUTSIDER)
        change = {"branch": "main", "new_branch": branch, "content": _encode_text(branch)}
        self.server.call(OUTSIDER, "POST", f"{fork}/contents/fork.txt", change)
        pull = {"head": f"{OUTSIDER}:{branch}", "base": "main", "title": "From a fork"}
        return int(self.call("POST", "/pulls", pull, login=OUTSIDER)["number"])

    def comment_on_pull_request(self, number: int, body: str, *, author: str = OWNER) -> None:
        self.comment_on_issue(number, body, author=author)

    def submit_review(
        self,
        number: int,
        state: ReviewState,
        body: str = "",
        *,
        author: str = REVIEWER,
        comments: Sequence[ReviewComment] = (),
    ) -> None:
        review = {
            "event": _REVIEW_EVENTS[state],
            "body": body,
            "comments": [
                {"path": item.path, f"{item.side}_position": item.line, "body": item.body}
                for item in comments
            ],
        }
        # Without a commit, Gitea reviews a copy of the branch that it updates in the background.
        review["commit_id"] = self.call("GET", f"/pulls/{number}")["head"]["sha"]
        self.call("POST", f"/pulls/{number}/reviews", review, login=author)

    def reply_to_review_comment(
        self, number: int, comment_id: str, body: str, *, author: str = REVIEWER
    ) -> None:
        (parent,) = (
            comment
            for review in self.call("GET", f"/pulls/{number}/reviews")
            for comment in self.call("GET", f"/pulls/{number}/reviews/{review['id']}/comments")
            if str(comment["id"]) == comment_id
        )
        form = {
            "origin": "timeline",
            "content": body,
            "path": parent["path"],
            "side": "proposed" if parent["position"] else "previous",
            "line": parent["position"] or parent["original_position"],
            "reply": parent["pull_request_review_id"],
            "single_review": "true",
        }
        path = f"/{self.location.repository}/pulls/{number}/files/reviews/comments"
        self.server.submit_form(author, path, form)

    def resolve_review_comment(self, number: int, comment_id: str) -> None:
        del number  # comments are numbered across the server
        form = {"origin": "timeline", "action": "Resolve", "comment_id": comment_id}
        path = f"/{self.location.repository}/issues/resolve_conversation"
        self.server.submit_form(REVIEWER, path, form)

    def list_requested_reviewers(self, number: int) -> list[str]:
        # A pull request's `requested_reviewers` also has those who have already reviewed it.
        reviews = self.call("GET", f"/pulls/{number}/reviews")
        return sorted(
            item["user"]["login"] for item in reviews if item["state"] == "REQUEST_REVIEW"
        )

    def change_base(self, number: int, base: str) -> None:
        self.call("PATCH", f"/pulls/{number}", {"base": base})

    def update_branch(self, number: int) -> str:
        """Press "Update branch" as the owner, and return the merge commit."""
        before = self.call("GET", f"/pulls/{number}")["head"]
        self.call("POST", f"/pulls/{number}/update?style=merge")
        commit = self._resolve_ref(f"heads/{before['label']}")
        assert commit != before["sha"]
        self.wait_for_push(number)
        return commit

    def wait_for_push(self, number: int) -> None:
        """Wait until Gitea has copied the branch to the pull request, in the background."""
        branch = self.call("GET", f"/pulls/{number}")["head"]["label"]
        refs = (f"heads/{branch}", f"pull/{number}/head")
        _poll_until(lambda: len({self._resolve_ref(ref) for ref in refs}) == 1)

    def report_check(
        self, commit: str, name: str, state: CheckState, *, description: str = "", log: str = ""
    ) -> None:
        del log  # a commit status has none
        status = {"context": name, "state": state, "description": description}
        self.call("POST", f"/statuses/{commit}", status)

    def merge_pull_request(self, number: int) -> None:
        def try_merge() -> bool:
            path = self._get_path(f"/pulls/{number}/merge")
            response = self.server.request(OWNER, "POST", path, {"Do": "squash"})
            assert response.is_success or "try again later" in response.text, response.text
            return response.is_success

        self.wait_for_push(number)  # Gitea would not copy it after the merge
        _poll_until(try_merge)

    def _resolve_ref(self, name: str) -> str:
        found = self.call("GET", f"/git/refs/{name}")
        refs = found if isinstance(found, list) else [found]
        return next(str(ref["object"]["sha"]) for ref in refs if ref["ref"] == f"refs/{name}")

    def close_pull_request(self, number: int) -> None:
        self.call("PATCH", f"/pulls/{number}", {"state": "closed"})


def _encode_text(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


@pytest.fixture(scope="session")
def gitea_server() -> Iterator[GiteaServer]:
    """Yield a Gitea that the tests in a process share."""
    program = shutil.which("gitea")
    if program is None:
        pytest.skip("Gitea is not installed (conda-forge: gitea): its driver is NOT tested")
    with run_gitea(program) as server:
        yield server


@pytest.fixture
def gitea_world(gitea_server: GiteaServer, tmp_path: Path) -> Iterator[GiteaWorld]:
    world = GiteaWorld(gitea_server, tmp_path / "forge-cache")
    yield world
    world.close()
