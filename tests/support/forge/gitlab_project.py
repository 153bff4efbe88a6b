"""The state of the fake GitLab project, and the rules by which it changes.

Records have the form in which the API returns them. What the API does not return with a record is
kept beside it.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Any

from tests.support.forge.bare_repository import BareRepository
from tests.support.forge.world import BOT, LABEL, OWNER, REVIEWER

Record = dict[str, Any]

PROJECT_ID, FORK_ID = 7, 8
PROJECT_PATH = "team/tools/project"
QUICK_ACTION = re.compile(
    r"^/(close|merge|approve|label|request_review)(?: [^\n]*)?(?:\s*\n|$)",
    re.IGNORECASE | re.MULTILINE,
)
"""Some of the commands, in the syntax of lib/gitlab/quick_actions/extractor.rb."""
DRAFT_TITLE = re.compile(r"\s*(?:\[draft\]|\(draft\)|draft:)", re.IGNORECASE)
_RESULTS_IF_ONLY = (
    ("success", {"success", "skipped"}),
    ("created", {"created"}),
    ("canceled", {"canceled", "success", "skipped"}),
    ("pending", {"pending", "created", "skipped"}),
)  # fmt: skip
_RESULTS_IF_ANY = (
    ("running", "running"), ("pending", "running"), ("manual", "manual"),
    ("scheduled", "scheduled"), ("created", "running"), ("canceling", "canceling"),
)  # fmt: skip


def describe_user(login: str) -> Record:
    return {"id": sum(login.encode()), "username": login, "name": login.title(), "state": "active"}


@dataclass
class Item:
    """An issue or a merge request."""

    record: Record
    notes: list[Record] = field(default_factory=list)
    label_events: list[Record] = field(default_factory=list)
    state_events: list[Record] = field(default_factory=list)
    links: list[tuple[str, Item]] = field(default_factory=list)
    children: list[Item] = field(default_factory=list)
    versions: list[Record] = field(default_factory=list)
    approvers: set[str] = field(default_factory=set)
    requested_reviewers: set[str] = field(default_factory=set)
    project_path: str = PROJECT_PATH


@dataclass
class Pipeline:
    id: int
    sha: str
    ref: str
    source: str
    yaml_errors: str | None = None
    project_id: int = PROJECT_ID
    jobs: dict[str, Record] = field(default_factory=dict)
    """The latest job of each name. Its `kind` is build, bridge or external."""

    @property
    def status(self) -> str:
        """What "Pipelines must succeed" checks, as in lib/gitlab/ci/status/composite.rb."""
        if not self.jobs:
            return "failed" if self.yaml_errors else "created"
        optional = {"failed": "warning", "canceled": "warning", "manual": "ignored"}
        statuses = {
            optional.get(job["status"], job["status"]) if job["allow_failure"] else job["status"]
            for job in self.jobs.values()
        }
        if statuses <= {"skipped", "ignored"}:
            return "skipped"
        statuses -= {"warning", "ignored"}
        for result, allowed in _RESULTS_IF_ONLY:
            if statuses <= allowed:
                return result
        return next((result for status, result in _RESULTS_IF_ANY if status in statuses), "failed")


class GitLabProject:
    def __init__(self, repository: BareRepository, now_ms: Callable[[], int]) -> None:
        self.now_ms = now_ms
        self.repository = repository
        self.web_url = ""
        self.members = {
            login: {**describe_user(login), "access_level": level}
            for login, level in {OWNER: 50, REVIEWER: 30, BOT: 30}.items()
        }
        self.labels = [LABEL]
        self.issues: dict[int, Item] = {}
        self.merge_requests: dict[int, Item] = {}
        self.pipelines: list[Pipeline] = []
        self.quick_actions: list[str] = []
        """The commands that were run because they appeared in a text."""
        self._ids = itertools.count(1000)
        self._issue_numbers = itertools.count(1)
        self._time = datetime.fromtimestamp(now_ms() / 1000, UTC)

    def take_time(self) -> str:
        """Return the current time, which is always later than the previous one."""
        now = datetime.fromtimestamp(self.now_ms() / 1000, UTC)
        self._time = max(now, self._time + timedelta(milliseconds=2))
        return self._time.isoformat(timespec="milliseconds").replace("+00:00", "Z")

    def create_issue(self, title: str, body: str, author: str) -> Item:
        number = next(self._issue_numbers)
        issue = self.issues[number] = self._create_item(number, "issues", title, body, author)
        issue.record |= {"confidential": False, "moved_to_id": None, "user_notes_count": 0}
        issue.record["references"] = {"full": f"{PROJECT_PATH}#{number}"}
        return issue

    def create_merge_request(
        self,
        branch: str,
        base: str,
        title: str,
        body: str,
        author: str,
        source_id: int = PROJECT_ID,
    ) -> Item:
        """Open a merge request. As on older GitLab versions, the branch need not exist."""
        number = len(self.merge_requests) + 1
        item = self._create_item(number, "merge_requests", title, body, author)
        item.record |= {
            "source_branch": branch, "target_branch": base, "source_project_id": source_id,
            "target_project_id": PROJECT_ID, "sha": None, "merged_at": None,
            "merge_commit_sha": None, "squash_commit_sha": None,
            "draft": bool(DRAFT_TITLE.match(title)),
        }  # fmt: skip
        self.merge_requests[number] = item
        return item

    def _create_item(self, number: int, kind: str, title: str, body: str, author: str) -> Item:
        time = self.take_time()
        return Item({
            "id": next(self._ids), "iid": number, "project_id": PROJECT_ID, "title": title.strip(),
            "description": self.run_quick_actions(body) or None, "state": "opened", "labels": [],
            "author": describe_user(author), "created_at": time, "updated_at": time,
            "web_url": f"{self.web_url}/-/{kind}/{number}",
        })  # fmt: skip

    def run_quick_actions(self, text: str) -> str:
        """Record the commands in `text`, and return the rest of it."""
        text = text.replace("\r", "").strip()
        self.quick_actions += QUICK_ACTION.findall(text)
        return QUICK_ACTION.sub("", text).rstrip()

    def update_item(self, item: Item, **fields: object) -> None:
        item.record |= fields | {"updated_at": self.take_time()}

    def touch(self, item: Item) -> None:
        """Move `updated_at`, at most once a minute (app/models/concerns/throttled_touch.rb)."""
        if (
            self.now_ms() / 1000 - datetime.fromisoformat(item.record["updated_at"]).timestamp()
            > 60
        ):
            self.update_item(item)

    def change_state(self, item: Item, event: str) -> None:
        """Apply the event `closed` or `reopened`."""
        self.update_item(item, state="closed" if event == "closed" else "opened")
        time = item.record["updated_at"]
        item.state_events.append({"id": next(self._ids), "state": event, "created_at": time})

    def edit_text(self, item: Item, actor: str, title: str | None, body: str | None) -> None:
        if title is not None and title != item.record["title"]:
            old, new = (f'<code class="idiff">{t}</code>' for t in (item.record["title"], title))
            self.add_note(item, actor, f"<p>changed title from {old} to {new}</p>", system=True)
            self.update_item(item, title=title.strip())
            if "draft" in item.record:
                item.record["draft"] = bool(DRAFT_TITLE.match(title))
        if body is not None and body != item.record["description"]:
            self.add_note(item, actor, "changed the description", system=True)
            self.update_item(item, description=self.run_quick_actions(body))

    def add_note(self, item: Item, author: str, body: str, **fields: object) -> Record:
        """Add a note, and touch `item`."""
        note = {
            "id": next(self._ids), "type": None, "author": describe_user(author), "system": False,
            "body": body if fields.get("system") else self.run_quick_actions(body),
            "created_at": self.take_time(), "internal": False, "confidential": False, **fields,
        }  # fmt: skip
        item.notes.append(note)
        self.touch(item)
        if "user_notes_count" in item.record and not note["system"]:
            item.record["user_notes_count"] += 1
        return note

    def change_label(self, item: Item, name: str, actor: str, action: str) -> None:
        """Add or remove a label. Adding one that is not defined creates it."""
        labels = set(item.record["labels"])
        if (name in labels) == (action == "add"):
            return
        if name not in self.labels:
            self.labels.append(name)
        self.update_item(item, labels=sorted(labels ^ {name}))
        item.label_events.append({
            "id": next(self._ids), "user": describe_user(actor), "label": {"name": name},
            "action": action, "created_at": item.record["updated_at"],
        })  # fmt: skip

    def refresh_merge_requests(self) -> None:
        """Notice what was pushed to the repository. Deleting a branch closes its merge request."""
        for item in self.merge_requests.values():
            record = item.record
            if record["state"] != "opened" or record["source_project_id"] != PROJECT_ID:
                continue
            head = self.repository.resolve(record["source_branch"])
            if head is None:
                self.update_item(item, state="closed")
                continue
            if head != record["sha"]:
                self.update_item(item, sha=head)
                version = {"head_commit_sha": head, "created_at": record["updated_at"]}
                item.versions.insert(0, {"id": next(self._ids), **version})

    def merge(self, item: Item) -> None:
        """Squash a merge request onto its target, and close the issues that its text closes."""
        record = item.record
        base, title = record["target_branch"], record["title"]
        commit = self.repository.merge(base, record["sha"], title, squash=True)
        self.update_item(item, state="merged", squash_commit_sha=commit, merged_at=self.take_time())
        text = f"{title}\n{record['description']}"
        for number in re.findall(r"(?i)\b(?:closes|fixes|resolves|implements):? #(\d+)", text):
            self.change_state(self.issues[int(number)], "closed")

    def create_pipeline(self, sha: str, ref: str, source: str = "push") -> Pipeline:
        self.pipelines.insert(0, Pipeline(next(self._ids), sha, ref, source))
        return self.pipelines[0]

    def list_ci_pipelines(self) -> list[Pipeline]:
        """Return the pipelines that are not the child of another one, newest first."""
        return [pipeline for pipeline in self.pipelines if pipeline.source != "parent_pipeline"]

    def find_pipeline(self, sha: str) -> Pipeline | None:
        return next((p for p in self.list_ci_pipelines() if p.sha == sha), None)

    def find_head_pipeline(self, item: Item) -> Pipeline | None:
        """Return a merge request's newest pipeline, which can be that of an earlier head."""
        heads = {version["head_commit_sha"] for version in item.versions}
        merge_ref = f"refs/merge-requests/{item.record['iid']}/merge"
        return next(
            (p for p in self.list_ci_pipelines() if p.sha in heads or p.ref == merge_ref), None
        )

    def add_job(self, pipeline: Pipeline, name: str, status: str, **fields: object) -> Record:
        job = pipeline.jobs[name] = {
            "id": next(self._ids), "name": name, "status": status, "kind": "build",
            "allow_failure": False, "description": None, "log": None, **fields,
        }  # fmt: skip
        return job
