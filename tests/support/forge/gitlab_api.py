"""A fake of the parts of GitLab's REST and GraphQL APIs that waggle uses.

Behaviour follows GitLab's source, and a docstring names the file where the rule is not obvious.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from functools import partial

from tests.support.forge.gitlab_description import DESCRIPTION_PATH, load_gitlab_description
from tests.support.forge.gitlab_limits import Throttle
from tests.support.forge.gitlab_project import (
    PROJECT_ID,
    PROJECT_PATH,
    QUICK_ACTION,
    GitLabProject,
    Item,
    Pipeline,
    Record,
    describe_user,
)
from tests.support.forge.openapi import Description
from tests.support.forge.server import FakeServer, Handler, HttpError, Request, Response, paginate
from tests.support.forge.world import BOT

URL_ROOT = "/code"
"""A self-managed GitLab can be installed under a path."""
SCOPES_BY_TOKEN: dict[str, list[str] | None] = {
    "glpat-valid": ["api"],
    "glpat-read_only": ["read_api"],
    "glpat-no_issue_scope": ["read_user"],
    "oauth-token": None,
}
CHILDREN_PAGE_SIZE = 2
PROJECT = "/api/v4/projects/{id}"
ISSUE = f"{PROJECT}/issues/{{issue_iid}}"
MERGE_REQUEST = f"{PROJECT}/merge_requests/{{merge_request_iid}}"
PIPELINE = f"{PROJECT}/pipelines/{{pipeline_id}}"
STATUS_STATES = {"pending", "running", "success", "failed", "canceled", "skipped"}


def _respond_with_page(request: Request, items: Iterable[object]) -> Response:
    return paginate(request, list(items), default=20, maximum=100)


def _make_not_found(what: str) -> HttpError:
    return HttpError(404, {"message": f"404 {what} Not Found"})


def _read_token(request: Request) -> str:
    bearer = request.headers.get("authorization", "").removeprefix("Bearer ")
    return request.headers.get("private-token", bearer)


class GitLabApi:
    """Serves `project` on loopback."""

    def __init__(self, project: GitLabProject) -> None:
        self.project = project
        self.throttle = Throttle(project.now_ms)
        routes = {route: self._add_project_check(h) for route, h in self._list_routes().items()}
        description, unchecked = Description({"paths": {}}), set(routes)
        if DESCRIPTION_PATH.exists():
            description = load_gitlab_description(frozenset(route.split()[1] for route in routes))
            unchecked = {"POST /api/graphql"}
        self.server = FakeServer(
            description,
            {route: handler for route, handler in routes.items() if route not in unchecked},
            URL_ROOT,
            self._authorize_request,
            {route.replace(" ", f" {URL_ROOT}"): routes[route] for route in unchecked},
        )
        self.url = self.server.url + URL_ROOT
        project.web_url = f"{self.url}/{PROJECT_PATH}"

    def _list_routes(self) -> dict[str, Handler]:
        return {
            "POST /api/graphql": self._query_work_items,
            "GET /api/v4/user": lambda _: Response(200, describe_user(BOT)),
            "GET /api/v4/personal_access_tokens/self": self._get_token,
            f"GET {PROJECT}": self._get_project,
            f"GET {PROJECT}/members/all": self._list_members,
            f"GET {PROJECT}/labels": self._list_labels,
            f"POST {PROJECT}/labels": self._create_label,
            f"GET {PROJECT}/issues": self._list_issues,
            f"GET {ISSUE}": lambda request: Response(200, self._find_item(request).record),
            f"PUT {ISSUE}": self._update_item,
            f"GET {ISSUE}/links": self._list_links,
            f"GET {ISSUE}/resource_label_events": self._list_label_events,
            f"GET {ISSUE}/resource_state_events": self._list_state_events,
            f"GET {ISSUE}/notes": self._list_notes,
            f"POST {ISSUE}/notes": self._create_note,
            f"DELETE {ISSUE}/notes/{{note_id}}": self._delete_note,
            f"GET {PROJECT}/merge_requests": self._list_merge_requests,
            f"POST {PROJECT}/merge_requests": self._create_merge_request,
            f"GET {MERGE_REQUEST}": self._get_merge_request,
            f"PUT {MERGE_REQUEST}": self._update_item,
            f"GET {MERGE_REQUEST}/notes": self._list_notes,
            f"POST {MERGE_REQUEST}/notes": self._create_note,
            f"DELETE {MERGE_REQUEST}/notes/{{note_id}}": self._delete_note,
            f"GET {MERGE_REQUEST}/approvals": self._get_approvals,
            f"GET {PROJECT}/repository/branches/{{branch}}": self._get_branch,
            f"GET {PROJECT}/repository/commits/{{sha}}": self._get_commit,
            f"GET {PROJECT}/repository/commits/{{sha}}/statuses": self._list_statuses,
            f"POST {PROJECT}/statuses/{{sha}}": self._create_status,
            f"GET {PROJECT}/pipelines": self._list_pipelines,
            f"GET {PIPELINE}/jobs": partial(self._list_jobs, "build"),
            f"GET {PIPELINE}/bridges": partial(self._list_jobs, "bridge"),
            f"GET {PROJECT}/jobs/{{job_id}}/trace": self._get_trace,
        }  # fmt: skip

    # --- access ----------------------------------------------------------------------------------

    def _authorize_request(self, request: Request, respond: Handler) -> Response:
        if not request.path.startswith((f"{URL_ROOT}/api/v4/", f"{URL_ROOT}/api/graphql")):
            return Response(302, b"", {"Location": f"{self.url}/users/sign_in"})
        token = _read_token(request)
        if token not in SCOPES_BY_TOKEN:
            raise HttpError(401, {"message": "401 Unauthorized"})
        is_read = request.method == "GET" or request.path.endswith("/graphql")
        needed = ["api", "read_api"] if is_read else ["api"]
        if request.path.endswith(("/user", "/personal_access_tokens/self")):
            needed.append("read_user")
        if not set(needed) & set(SCOPES_BY_TOKEN[token] or ["api"]):
            raise HttpError(403, {
                "error": "insufficient_scope", "scope": " ".join(needed),
                "error_description": "The request requires higher privileges than provided by the "
                "access token.",
            })  # fmt: skip
        self.project.refresh_merge_requests()
        return self.throttle(request, respond)

    def _add_project_check(self, handler: Handler) -> Handler:
        def check_project(request: Request) -> Response:
            if request.params.get("id", PROJECT_PATH) != PROJECT_PATH:
                raise _make_not_found("Project")
            return handler(request)

        return check_project

    def _get_token(self, request: Request) -> Response:
        scopes = SCOPES_BY_TOKEN[_read_token(request)]
        if scopes is None:
            raise HttpError(400, {"message": "This endpoint requires a personal access token"})
        return Response(200, {"id": 1, "scopes": scopes, "active": True})

    def _get_project(self, _: Request) -> Response:
        return Response(200, {
            "id": PROJECT_ID, "path_with_namespace": PROJECT_PATH, "web_url": self.project.web_url,
            "created_at": "2020-01-01T00:00:00.000Z", "default_branch": "main", "archived": False,
        })  # fmt: skip

    def _list_members(self, request: Request) -> Response:
        text = request.query.get("query", "").lower()
        members = self.project.members
        return _respond_with_page(request, (members[name] for name in members if text in name))

    def _list_labels(self, request: Request) -> Response:
        text = request.query.get("search", "").lower()
        names = [name for name in self.project.labels if text in name.lower()]
        return _respond_with_page(request, ({"name": name} for name in names))

    def _create_label(self, request: Request) -> Response:
        if request.body["name"] in self.project.labels:
            raise HttpError(409, {"message": "Label already exists"})
        self.project.labels.append(request.body["name"])
        return Response(201, {"name": request.body["name"], "color": request.body["color"]})

    # --- issues and merge requests ---------------------------------------------------------------

    def _find_item(self, request: Request) -> Item:
        if "issue_iid" in request.params:
            item = self.project.issues.get(int(request.params["issue_iid"]))
        else:
            item = self.project.merge_requests.get(int(request.params["merge_request_iid"]))
        if item is None:
            raise HttpError(404, {"message": "404 Not found"})
        return item

    def _list_records(self, request: Request, records: list[Record]) -> Response:
        """Apply the filters that issues and merge requests share."""
        query = request.query
        for name in ("state", "source_branch", "target_branch"):
            if query.get(name, "all") != "all":
                records = [record for record in records if record[name] == query[name]]
        return _respond_with_page(request, records if query.get("sort") == "asc" else records[::-1])

    def _list_issues(self, request: Request) -> Response:
        records = [issue.record for issue in self.project.issues.values()]
        labels = request.query.get("labels", "")
        if labels.lower() in {"none", "any"}:
            records = [r for r in records if bool(r["labels"]) == (labels.lower() == "any")]
        elif labels:
            records = [r for r in records if set(labels.split(",")) <= set(r["labels"])]
        if request.query.get("confidential") == "false":
            records = [record for record in records if not record["confidential"]]
        return self._list_records(request, records)

    def _list_merge_requests(self, request: Request) -> Response:
        return self._list_records(request, [m.record for m in self.project.merge_requests.values()])

    def _update_item(self, request: Request) -> Response:
        item, changes = self._find_item(request), request.body
        self.project.edit_text(item, BOT, changes.get("title"), changes.get("description"))
        for action in ("add", "remove"):
            for name in changes.get(f"{action}_labels", ()):
                self.project.change_label(item, name, BOT, action)
        if changes.get("state_event") == "close" and item.record["state"] == "opened":
            self.project.change_state(item, "closed")
        return Response(200, item.record)

    def _list_links(self, request: Request) -> Response:
        links = self._find_item(request).links
        names = ("iid", "state", "web_url", "references")
        return Response(200, [
            {name: other.record[name] for name in names} | {"link_type": kind}
            for kind, other in links
        ])  # fmt: skip

    def _list_state_events(self, request: Request) -> Response:
        return _respond_with_page(request, self._find_item(request).state_events)

    def _list_label_events(self, request: Request) -> Response:
        return _respond_with_page(request, self._find_item(request).label_events)

    def _list_notes(self, request: Request) -> Response:
        """Return a page of notes. GitLab removes those that the user may not see from each page."""
        notes = self._find_item(request).notes
        page = _respond_with_page(
            request, notes if request.query.get("sort") == "asc" else notes[::-1]
        )
        return Response(200, [note for note in page.body if not note.get("hidden")], page.headers)

    def _create_note(self, request: Request) -> Response:
        """Store a note, unless it has only quick actions (lib/api/notes.rb)."""
        item, body = self._find_item(request), request.body["body"]
        for match in QUICK_ACTION.finditer(body):
            if match[1] == "request_review":
                item.requested_reviewers.update(re.findall(r"@([\w.-]+)", match[0]))
        if not QUICK_ACTION.sub("", body).strip():
            self.project.run_quick_actions(body)
            return Response(202, {"commands_changes": {}, "summary": []})
        return Response(201, self.project.add_note(item, BOT, body))

    def _delete_note(self, request: Request) -> Response:
        item, unwanted = self._find_item(request), int(request.params["note_id"])
        item.notes[:] = [note for note in item.notes if note["id"] != unwanted]
        if "user_notes_count" in item.record:
            item.record["user_notes_count"] -= 1
        return Response(204, None)

    def _query_work_items(self, request: Request) -> Response:
        query, variables = request.body["query"], request.body["variables"]
        if variables["path"] != PROJECT_PATH:
            return Response(200, {"data": {"project": None}})
        nodes = []
        for iid in variables["iids"]:
            if issue := self.project.issues.get(int(iid)):
                widgets: list[Record] = [{}]
                if "hasChildren" in query:
                    links = [{"linkType": kind} for kind, _ in issue.links]
                    widgets += [
                        {"hasChildren": bool(issue.children)},
                        {"linkedItems": {"nodes": links}},
                    ]
                else:
                    start = int(variables.get("after") or 0)
                    widgets.append({"children": _describe_children(issue.children, start)})
                nodes.append({"iid": iid, "widgets": widgets})
        return Response(200, {"data": {"project": {"workItems": {"nodes": nodes}}}})

    def _create_merge_request(self, request: Request) -> Response:
        body = request.body
        branches = body["source_branch"], body["target_branch"]
        for other in (item.record for item in self.project.merge_requests.values()):
            is_open = other["state"] == "opened" and other["source_project_id"] == PROJECT_ID
            if is_open and (other["source_branch"], other["target_branch"]) == branches:
                message = "Another open merge request already exists for this source branch: "
                raise HttpError(409, {"message": [f"{message}!{other['iid']}"]})
        text = body["title"], body.get("description", "")
        return Response(201, self.project.create_merge_request(*branches, *text, BOT).record)

    def _get_merge_request(self, request: Request) -> Response:
        item = self._find_item(request)
        pipeline = self.project.find_head_pipeline(item)
        head = pipeline and self._describe_pipeline(pipeline) | {
            "yaml_errors": pipeline.yaml_errors
        }
        return Response(200, item.record | {"head_pipeline": head})

    def _get_approvals(self, request: Request) -> Response:
        logins = sorted(self._find_item(request).approvers)
        return Response(200, {"approved_by": [{"user": describe_user(name)} for name in logins]})

    # --- commits and pipelines -------------------------------------------------------------------

    def _get_branch(self, request: Request) -> Response:
        commit = self.project.repository.resolve(request.params["branch"])
        if commit is None:
            raise _make_not_found("Branch")
        return Response(200, {"name": request.params["branch"], "commit": {"id": commit}})

    def _get_commit(self, request: Request) -> Response:
        sha = request.params["sha"]
        parents = self.project.repository.run_git("rev-parse", f"{sha}^@", check=False)
        if parents is None:
            raise _make_not_found("Commit")
        return Response(200, {"id": sha, "parent_ids": parents.split()})

    def _describe_pipeline(self, pipeline: Pipeline) -> Record:
        return {
            "id": pipeline.id, "project_id": pipeline.project_id, "sha": pipeline.sha,
            "ref": pipeline.ref, "status": pipeline.status, "source": pipeline.source,
            "web_url": f"{self.project.web_url}/-/pipelines/{pipeline.id}",
        }  # fmt: skip

    def _list_pipelines(self, request: Request) -> Response:
        found = (p for p in self.project.list_ci_pipelines() if p.sha == request.query["sha"])
        return _respond_with_page(request, map(self._describe_pipeline, found))

    def _list_statuses(self, request: Request) -> Response:
        """List jobs of every kind, but none of a child pipeline (lib/api/commit_statuses.rb)."""
        statuses = [
            _describe_status(pipeline, job)
            for pipeline in self.project.list_ci_pipelines()
            if pipeline.sha == request.params["sha"]
            and request.query.get("pipeline_id", str(pipeline.id)) == str(pipeline.id)
            for job in pipeline.jobs.values()
        ]
        return _respond_with_page(request, statuses)

    def _create_status(self, request: Request) -> Response:
        """Add a job to the pipeline that matches, or else to a new one.

        See app/services/ci/create_commit_status_service.rb.
        """
        body, sha = request.body, request.params["sha"]
        if body["state"] not in STATUS_STATES:
            raise HttpError(400, {"error": "state does not have a valid value"})
        matches = (
            p for p in self.project.list_ci_pipelines()
            if (p.sha, p.ref, p.id) == (sha, body.get("ref", p.ref), body.get("pipeline_id", p.id))
        )  # fmt: skip
        pipeline = next(matches, None)
        if pipeline is None and "pipeline_id" in body:
            raise _make_not_found("Pipeline for pipeline_id, sha and ref")
        pipeline = pipeline or self.project.create_pipeline(sha, "", "external")
        fields = {"kind": "external", "description": body.get("description")}
        job = self.project.add_job(pipeline, body["name"], body["state"], **fields)
        return Response(201, _describe_status(pipeline, job))

    def _list_jobs(self, kind: str, request: Request) -> Response:
        """List the jobs of any pipeline of this project (lib/api/ci/pipelines.rb)."""
        wanted = int(request.params["pipeline_id"]), PROJECT_ID
        pipeline = next((p for p in self.project.pipelines if (p.id, p.project_id) == wanted), None)
        if pipeline is None:
            raise HttpError(404, {"message": "404 Not found"})
        records = []
        for job in reversed(pipeline.jobs.values()):
            if job["kind"] == kind:
                record = {name: job[name] for name in ("id", "name", "status", "allow_failure")}
                record["web_url"] = f"{self.project.web_url}/-/jobs/{job['id']}"
                if job["status"] == "failed":
                    record["failure_reason"] = job.get("failure_reason", "script_failure")
                if kind == "bridge":
                    child = job.get("downstream")
                    record["downstream_pipeline"] = child and self._describe_pipeline(child)
                records.append(record)
        return _respond_with_page(request, records)

    def _get_trace(self, request: Request) -> Response:
        for pipeline in self.project.pipelines:
            for job in pipeline.jobs.values():
                if str(job["id"]) == request.params["job_id"] and job["kind"] == "build":
                    return Response(200, (job["log"] or "").encode())
        raise HttpError(404, {"message": "404 Not found"})


def _describe_status(pipeline: Pipeline, job: Record) -> Record:
    fields = {name: job[name] for name in ("id", "name", "status", "allow_failure", "description")}
    return fields | {"sha": pipeline.sha, "pipeline_id": pipeline.id, "target_url": None}


def _describe_children(children: list[Item], start: int) -> Record:
    end = start + CHILDREN_PAGE_SIZE
    nodes = [
        {
            "iid": str(child.record["iid"]), "webUrl": child.record["web_url"],
            "state": "OPEN" if child.record["state"] == "opened" else "CLOSED",
            "namespace": {"fullPath": child.project_path},
        }
        for child in children[start:end]
    ]  # fmt: skip
    return {"nodes": nodes, "pageInfo": {"hasNextPage": end < len(children), "endCursor": str(end)}}
