"""The operations of the fake GitHub. The server fills in the required fields that they omit."""

from __future__ import annotations

import re
from collections.abc import Sequence

from tests.support.forge.github.state import (
    REPOSITORY,
    GitHubState,
    Item,
    Json,
    Suite,
    render_user,
)
from tests.support.forge.server import Handler, HttpError, Request, Response, paginate
from tests.support.forge.world import OUTSIDER

REPO = "/repos/{owner}/{repo}"
ISSUE = REPO + "/issues/{issue_number}"
PULL = REPO + "/pulls/{pull_number}"
TITLE_CHARS_MAX, BODY_CHARS_MAX, STATUS_CHARS_MAX = 256, 65536, 140


def make_error(status: int, message: str = "Not Found") -> HttpError:
    return HttpError(status, {"message": message})


def make_validation_error(**error: str) -> HttpError:
    return HttpError(422, {"message": "Validation Failed", "errors": [{"code": "custom", **error}]})


def respond_with_page(request: Request, items: Sequence[object], key: str = "") -> Response:
    """Return one page of `items`, as a list or as the property `key` of an object."""
    page = paginate(request, items, default=30, maximum=100)
    return Response(200, {"total_count": len(items), key: page.body}, page.headers) if key else page


def check_lengths(body: Json) -> None:
    for name, chars_max in (("title", TITLE_CHARS_MAX), ("body", BODY_CHARS_MAX)):
        if len(body.get(name, "")) > chars_max:
            raise make_validation_error(message=f"{name} is too long")


def select_runs(request: Request, suite: Suite) -> list[Json]:
    """Apply the `filter` parameter, which is `latest` by default."""
    return suite.runs + (suite.replaced_runs if request.query.get("filter") == "all" else [])


def summarize_workflow(suite: Suite) -> Json:
    """Return the status of a workflow run, and its conclusion once every job has ended."""
    statuses = {run["status"] for run in suite.runs}
    conclusions = [run["conclusion"] for run in suite.runs] or [suite.conclusion]
    if None in conclusions or suite.has_uncreated_jobs:
        return {"status": "waiting" if "waiting" in statuses else "in_progress", "conclusion": None}
    if suite.runs and set(conclusions) <= {"success", "skipped", "neutral"}:
        return {"status": "completed", "conclusion": "success"}
    worst = max(conclusions, key=lambda value: (value == "failure", value != "success"))
    return {"status": "completed", "conclusion": worst}


class GitHubApi:
    """Handles requests on behalf of `login`, which the guard sets for each request."""

    def __init__(self, state: GitHubState) -> None:
        self.state = state
        self.login = ""
        self.url = ""
        self.api_url = ""
        self.storage_url = ""
        self.reports_link_counts = True

    def list_routes(self) -> dict[str, Handler]:
        return {
            "GET /user": self.get_user,
            f"GET {REPO}": self.get_repository,
            f"GET {REPO}/collaborators/{{username}}/permission": self.get_permission,
            f"GET {REPO}/labels/{{name}}": self.get_label,
            f"POST {REPO}/labels": self.create_label,
            f"GET {REPO}/issues": self.list_issues,
            f"GET {ISSUE}": lambda request: Response(200, self.render_issue(self.find(request))),
            f"PATCH {ISSUE}": self.update_issue,
            f"POST {ISSUE}/labels": self.add_labels,
            f"DELETE {ISSUE}/labels/{{name}}": self.remove_label,
            f"GET {ISSUE}/events": self.serve_list("events"),
            f"GET {ISSUE}/comments": self.serve_list("comments"),
            f"POST {ISSUE}/comments": self.create_comment,
            f"DELETE {REPO}/issues/comments/{{comment_id}}": self.delete_comment,
            f"GET {ISSUE}/dependencies/blocked_by": self.serve_links("blockers"),
            f"GET {ISSUE}/sub_issues": self.serve_links("sub_issues"),
            f"GET {REPO}/pulls": self.list_pulls,
            f"POST {REPO}/pulls": self.create_pull,
            f"GET {PULL}": lambda request: Response(200, self.render_full_pull(self.find(request))),
            f"PATCH {PULL}": self.update_pull,
            f"GET {PULL}/reviews": self.serve_list("reviews"),
            f"GET {PULL}/comments": self.serve_list("review_comments"),
            f"POST {PULL}/requested_reviewers": self.request_reviewers,
            f"GET {REPO}/commits/{{ref}}/status": self.get_combined_status,
            f"POST {REPO}/statuses/{{sha}}": self.create_status,
            f"GET {REPO}/commits/{{ref}}/check-runs": self.list_check_runs,
            f"GET {REPO}/check-runs/{{check_run_id}}": self.get_check_run,
            f"GET {REPO}/actions/runs": self.list_workflow_runs,
            f"GET {REPO}/actions/runs/{{run_id}}/jobs": self.list_jobs,
            f"GET {REPO}/actions/jobs/{{job_id}}/logs": self.redirect_to_log,
        }

    def find(self, request: Request) -> Item:
        """Return the issue or pull request that the path names."""
        number = request.params.get("issue_number") or request.params["pull_number"]
        item = self.state.items.get(int(number))
        if item is None or ("pull_number" in request.params and not item.branch):
            raise make_error(404)
        if item.gone_status:
            error = make_error(item.gone_status, "This issue was moved or deleted")
            location = {"Location": f"{self.api_url}/repos/{OUTSIDER}/elsewhere/issues/1"}
            error.response = error.response.with_headers(location)
            raise error
        return item

    def serve_list(self, name: str) -> Handler:
        return lambda request: respond_with_page(request, getattr(self.find(request), name))

    # --- access and labels -----------------------------------------------------------------------

    def get_user(self, _: Request) -> Response:
        if self.login.endswith("[bot]"):
            raise make_error(403, "Resource not accessible by integration")
        return Response(200, render_user(self.login))

    def get_repository(self, _: Request) -> Response:
        # These are the user's permissions, whatever the token may do. An app has none.
        role = self.state.roles.get(self.login)
        return Response(200, {
            "full_name": REPOSITORY, "default_branch": "main", "has_issues": True,
            "id": 42, "created_at": "2020-01-01T00:00:00Z", "html_url": f"{self.url}/{REPOSITORY}",
            "permissions": {"pull": bool(role), "push": role in {"admin", "write"}},
        })  # fmt: skip

    def get_permission(self, request: Request) -> Response:
        login = request.params["username"]
        if login.endswith("[bot]"):
            return Response(200, {"permission": "none", "user": render_user(login)})
        if login not in {*self.state.roles, OUTSIDER}:
            raise make_error(404, f"{login} is not a user")
        return Response(200, {"permission": self.state.roles.get(login, "read")})

    def get_label(self, request: Request) -> Response:
        label = self.state.find_label(request.params["name"])
        if label is None:
            raise make_error(404)
        return Response(200, {"name": label})

    def create_label(self, request: Request) -> Response:
        if self.state.find_label(request.body["name"]):
            raise make_validation_error(code="already_exists", field="name")
        if not re.fullmatch("[0-9a-fA-F]{6}", request.body["color"]):
            raise make_validation_error(code="invalid", field="color")
        if len(request.body.get("description", "")) > 100:
            raise make_validation_error(message="description is too long")
        self.state.labels.append(request.body["name"])
        return Response(201, request.body)

    def add_labels(self, request: Request) -> Response:
        item = self.find(request)
        for name in request.body["labels"]:
            self.state.add_label(item, name, self.login)
        return Response(200, [{"name": label} for label in item.labels])

    def remove_label(self, request: Request) -> Response:
        item, label = self.find(request), self.state.find_label(request.params["name"])
        if label not in item.labels:
            raise make_error(404, "Label does not exist")
        self.state.remove_label(item, label, self.login)
        return Response(200, [{"name": label} for label in item.labels])

    # --- issues ----------------------------------------------------------------------------------

    def render_item(self, item: Item) -> Json:
        repository, kind = (REPOSITORY, "pull") if item.branch else (item.repository, "issues")
        return {
            "number": item.number, "node_id": f"node-{item.number}", "title": item.title,
            "body": item.body or None, "user": render_user(item.author),
            "state": "open" if item.is_open else "closed", "updated_at": item.updated_at,
            "html_url": f"{self.url}/{repository}/{kind}/{item.number}",
            "labels": [{"name": label} for label in item.labels],
        }  # fmt: skip

    def render_issue(self, item: Item) -> Json:
        issue = self.render_item(item) | {
            "comments": len(item.comments),
            "repository_url": f"{self.api_url}/repos/{item.repository}",
        }
        if item.branch:
            return issue | {"pull_request": {}}
        if self.reports_link_counts:
            issue["issue_dependencies_summary"] = {
                "blocked_by": sum(blocker.is_open for blocker in item.blockers),
                "total_blocked_by": len(item.blockers),
            }
            issue["sub_issues_summary"] = {
                "completed": sum(not child.is_open for child in item.sub_issues),
                "total": len(item.sub_issues),
            }
        return issue

    def select_items(self, request: Request) -> list[Item]:
        """Apply the `state` and `direction` parameters."""
        state = request.query.get("state", "open")
        items = [
            item
            for item in self.state.items.values()
            if not item.gone_status and state in {"all", "open" if item.is_open else "closed"}
        ]
        return items if request.query.get("direction") == "asc" else items[::-1]

    def list_issues(self, request: Request) -> Response:
        wanted = set(filter(None, request.query.get("labels", "").lower().split(",")))
        items = [
            item
            for item in self.select_items(request)
            if wanted <= {label.lower() for label in item.labels}
        ]
        return respond_with_page(request, [self.render_issue(item) for item in items])

    def serve_links(self, name: str) -> Handler:
        return lambda request: respond_with_page(
            request, [self.render_issue(item) for item in getattr(self.find(request), name)]
        )

    def update_issue(self, request: Request) -> Response:
        item = self.find(request)
        self.state.set_open(item, is_open=request.body["state"] == "open")
        return Response(200, self.render_issue(item))

    def create_comment(self, request: Request) -> Response:
        check_lengths(request.body)
        item = self.find(request)
        return Response(201, self.state.add_comment(item, request.body["body"], self.login))

    def delete_comment(self, request: Request) -> Response:
        unwanted = int(request.params["comment_id"])
        for item in self.state.items.values():
            item.comments[:] = [comment for comment in item.comments if comment["id"] != unwanted]
        return Response(204, None)

    # --- pull requests ---------------------------------------------------------------------------

    def render_pull(self, item: Item) -> Json:
        return self.render_item(item) | {
            "draft": item.is_draft,
            "head": {"ref": item.branch, "sha": item.head, "repo": {"full_name": item.repository}},
            "base": {"ref": item.base, "repo": {"full_name": REPOSITORY}},
            "merged_at": item.updated_at if item.merge_commit else None,
            # Until the merge, GitHub puts a test merge here.
            "merge_commit_sha": item.merge_commit or "7e57" * 10,
        }

    def render_full_pull(self, item: Item) -> Json:
        mergeable = self.state.git.can_merge(item.base, item.head) if item.is_open else None
        return self.render_pull(item) | {"mergeable": mergeable, "merged": bool(item.merge_commit)}

    def list_pulls(self, request: Request) -> Response:
        owner, _, branch = request.query.get("head", "").partition(":")
        pulls = [
            self.render_pull(item)
            for item in self.select_items(request)
            if item.branch
            and request.query.get("base", item.base) == item.base
            and (not branch or (owner, branch) == (item.repository.split("/")[0], item.branch))
        ]
        return respond_with_page(request, pulls)

    def create_pull(self, request: Request) -> Response:
        check_lengths(request.body)
        branch, base = request.body["head"].rpartition(":")[2], request.body["base"]
        head = self.state.git.resolve(branch)
        if head is None:
            raise make_validation_error(code="invalid", field="head")
        key = True, REPOSITORY, branch, base
        for other in self.state.items.values():
            if (other.is_open, other.repository, other.branch, other.base) == key:
                raise make_validation_error(message=f"A pull request already exists for {branch}.")
        if self.state.git.run_git("rev-list", "--count", f"{base}..{head}") == "0":
            raise make_validation_error(message=f"No commits between {base} and {branch}")
        item = self.state.add_item(
            request.body["title"], request.body.get("body", ""), self.login, branch=branch,
            base=base, head=head, is_draft=request.body.get("draft", False),
        )  # fmt: skip
        return Response(201, self.render_full_pull(item))

    def update_pull(self, request: Request) -> Response:
        check_lengths(request.body)
        item = self.find(request)
        self.state.edit_item(item, request.body.get("title"), request.body.get("body"), self.login)
        if "state" in request.body:
            self.state.set_open(item, is_open=request.body["state"] == "open")
        return Response(200, self.render_full_pull(item))

    def request_reviewers(self, request: Request) -> Response:
        item, logins = self.find(request), request.body["reviewers"]
        # One such login fails the whole request. The description gives these errors no body.
        if item.author in logins or not set(logins) <= self.state.roles.keys():
            raise HttpError(422)
        item.requested_reviewers = sorted({*item.requested_reviewers, *logins})
        self.state.touch(item)
        return Response(201, self.render_pull(item))

    # --- CI --------------------------------------------------------------------------------------

    def get_combined_status(self, request: Request) -> Response:
        statuses = list(self.state.statuses.get(request.params["ref"], {}).values())
        states = {status["state"] for status in statuses}
        state = "success" if states == {"success"} else "pending"
        page = respond_with_page(request, statuses, "statuses")
        page.body["state"] = "failure" if states & {"failure", "error"} else state
        return page

    def create_status(self, request: Request) -> Response:
        body = request.body
        if len(body["description"]) > STATUS_CHARS_MAX:
            raise make_validation_error(message="description is too long")
        if max(body["description"], default="") > "\uffff":
            raise make_validation_error(message="description doesn't accept 4-byte Unicode")
        commit = request.params["sha"]
        return Response(
            201, self.state.set_status(commit, body["context"], body["state"], body["description"])
        )

    def render_check_run(self, suite: Suite, run: Json) -> Json:
        return run | {"app": {"slug": suite.app}, "check_suite": {"id": suite.id}}

    def list_check_runs(self, request: Request) -> Response:
        runs = [
            self.render_check_run(suite, run)
            for suite in self.state.suites
            if suite.commit == request.params["ref"]
            for run in select_runs(request, suite) + suite.reports
        ]
        return respond_with_page(request, runs, "check_runs")

    def get_check_run(self, request: Request) -> Response:
        for suite in self.state.suites:
            for run in suite.runs + suite.reports:
                if run["id"] == int(request.params["check_run_id"]):
                    return Response(200, self.render_check_run(suite, run))
        raise make_error(404)

    def list_workflow_runs(self, request: Request) -> Response:
        runs = [
            {
                "id": suite.id, "check_suite_id": suite.id, "name": suite.workflow,
                "path": f".github/workflows/{suite.workflow}.yml", "event": "pull_request",
                **summarize_workflow(suite),
            }
            for suite in self.state.suites
            if (suite.commit, suite.app) == (request.query["head_sha"], "github-actions")
        ]  # fmt: skip
        return respond_with_page(request, runs[::-1], "workflow_runs")

    def list_jobs(self, request: Request) -> Response:
        [suite] = [item for item in self.state.suites if item.id == int(request.params["run_id"])]
        runs = select_runs(request, suite)
        jobs = [{name: run[name] for name in run.keys() - {"output"}} for run in runs]
        return respond_with_page(request, jobs, "jobs")

    def redirect_to_log(self, request: Request) -> Response:
        job = int(request.params["job_id"])
        if any(report["id"] == job for suite in self.state.suites for report in suite.reports):
            raise make_error(404)
        if job not in self.state.logs:
            raise make_error(410, "The log has expired")
        return Response(302, None, {"Location": f"{self.storage_url}/logs/{job}?sig=signature"})

    def download_log(self, request: Request) -> Response:
        lines = self.state.logs[int(request.params["job"])].splitlines(keepends=True)
        text = "".join(f"2026-01-01T00:00:00.0000000Z {line}" for line in lines)
        return Response(200, text.encode("utf-8-sig"))

    # --- GraphQL ---------------------------------------------------------------------------------

    def run_graphql(self, request: Request) -> Response:
        """Answer the few documents that the driver sends. Errors have status 200, as on GitHub."""
        query, variables = request.body["query"], request.body["variables"]
        if "viewer" in query:
            return Response(200, {"data": {"viewer": {"login": self.login}}})
        item = self.state.items.get(variables.get("number") or int(variables["id"].split("-")[1]))
        if item is None or item.gone_status:
            errors = [{"type": "NOT_FOUND", "message": "Could not resolve to a node"}]
            return Response(200, {"data": None, "errors": errors})
        if "lastEditedAt" in query:
            issue = {
                "lastEditedAt": item.edits[0]["editedAt"] if item.edits else None,
                "userContentEdits": {"totalCount": len(item.edits), "nodes": item.edits[:100]},
            }
            return Response(200, {"data": {"repository": {"issue": issue}}})
        if "reviewThreads" in query:
            threads = [
                {
                    "isResolved": comment["id"] in item.resolved_threads,
                    "comments": {"nodes": [{"fullDatabaseId": str(comment["id"])}]},  # a BigInt
                }
                for comment in item.review_comments
                if "in_reply_to_id" not in comment
            ]
            pull = {"reviewThreads": {"nodes": threads[:100]}}
            return Response(200, {"data": {"repository": {"pullRequest": pull}}})
        [mutation] = re.findall("convertPullRequestToDraft|markPullRequestReadyForReview", query)
        item.is_draft = mutation == "convertPullRequestToDraft"
        self.state.touch(item)
        return Response(200, {"data": {mutation: {"clientMutationId": None}}})
