"""GitLab's pipelines as checks, and commit statuses that leave a pipeline's result alone.

A commit status becomes a job in the commit's pipeline, and creates a pipeline if there is none. A
failed status would therefore fail the team's pipeline, and a successful one could satisfy
"Pipelines must succeed" on a commit that CI never tested.
"""

from __future__ import annotations

from urllib.parse import quote

from msgspec.structs import replace

from waggle.forge.drivers.base import HttpDriver, list_optional
from waggle.forge.drivers.gitlab_responses import Commit, Job, MergeRequest, Pipeline
from waggle.forge.http import HttpClient
from waggle.forge.model import CheckState, CiCheck, CommitStatus, PullRequest

CHILD_PIPELINE_DEPTH_MAX = 2
"""GitLab's own limit."""

_STATE_BY_PREFIX: dict[str, CheckState] = {"Warning: ": "failure", "Waiting: ": "pending"}
"""A status that is not a success is posted as `skipped`, with one of these before its text."""
_DECISIVE_STATUSES = {"pending", "running", "success", "failed"}
"""If a pipeline has a job with one of these, a further success cannot change its result."""


class GitLabPipelines(HttpDriver):
    """The part of the GitLab driver that reads and reports CI results."""

    def __init__(self, client: HttpClient) -> None:
        super().__init__(client)
        self._project = client.repository_path
        self._accepts_status: dict[str, bool] = {}

    def list_checks(self, pull: PullRequest) -> list[CiCheck]:
        pipeline, statuses = self._read_statuses(pull)
        if pipeline is None:
            return []
        if pipeline.status == "failed" and not statuses:
            reason = pipeline.yaml_errors or "The pipeline failed before it ran a job."
            return [
                CiCheck(name="pipeline", state="failure", description=reason, url=pipeline.web_url)
            ]
        if all(_get_state(job) == "success" for job in statuses):
            checks = [_convert_job(job, pipeline) for job in statuses]
        else:
            checks = self._describe_jobs(pipeline, statuses, CHILD_PIPELINE_DEPTH_MAX)
        return sorted(checks, key=lambda check: check.name)

    def read_check_log(self, check: CiCheck) -> str:
        path = f"{self._project}/jobs/{quote(check.log_id, safe='')}/trace"
        return self._client.read_log(path) if check.log_id else ""

    def can_set_status(self, pull: PullRequest) -> bool:
        if pull.head not in self._accepts_status:
            self._read_statuses(pull)
        return self._accepts_status[pull.head]

    def set_status(self, pull: PullRequest, status: CommitStatus) -> None:
        """Add `status` to the pipeline of `pull.head`, if that cannot change the result."""
        pipeline, _ = self._read_statuses(pull)
        if pipeline is None or not self._accepts_status[pull.head]:
            return
        prefix = next((p for p, state in _STATE_BY_PREFIX.items() if state == status.state), "")
        body = {
            "name": status.name,
            "state": "skipped" if prefix else "success",
            "description": prefix + status.description,
            "ref": pipeline.ref,
            "pipeline_id": pipeline.id,
        }
        self._client.send("POST", f"{self._project}/statuses/{quote(pipeline.sha)}", object, body)

    def _read_statuses(self, pull: PullRequest) -> tuple[Pipeline | None, list[Job]]:
        pipeline = self._find_pipeline(pull)
        statuses = self._list_statuses(pipeline) if pipeline else []
        self._accepts_status[pull.head] = any(job.status in _DECISIVE_STATUSES for job in statuses)
        return pipeline, statuses

    def _find_pipeline(self, pull: PullRequest) -> Pipeline | None:
        """Return the pipeline by which GitLab judges `pull.head`."""
        if not pull.head:
            return None
        path = f"{self._project}/merge_requests/{pull.number}"
        pipeline = self._client.get(path, MergeRequest).head_pipeline
        if pipeline and self._is_pipeline_of(pipeline, pull.head):
            return pipeline
        # After a push, the merge request names the previous head's pipeline for a while.
        pages = self._client.iter_pages(f"{self._project}/pipelines", Pipeline, {"sha": pull.head})
        return next(iter(next(pages)), None)

    def _is_pipeline_of(self, pipeline: Pipeline, head: str) -> bool:
        if pipeline.sha == head:
            return True
        if not pipeline.ref.endswith(("/merge", "/train")):
            return False
        # A merged results pipeline tests a temporary merge of the head into the target.
        path = f"{self._project}/repository/commits/{quote(pipeline.sha)}"
        commit = self._client.get_optional(path, Commit)
        return commit is not None and head in commit.parent_ids

    def _list_statuses(self, pipeline: Pipeline) -> list[Job]:
        """Return the latest jobs of every kind. For a child pipeline, GitLab returns none."""
        path = f"{self._project}/repository/commits/{quote(pipeline.sha)}/statuses"
        statuses = self._client.get_pages(path, Job, {"pipeline_id": pipeline.id})
        return [job for job in statuses if job.pipeline_id in {None, pipeline.id}]

    def _describe_jobs(self, pipeline: Pipeline, statuses: list[Job], depth: int) -> list[CiCheck]:
        """Return the checks of a pipeline and its children. `statuses` add those of other CI."""
        path = f"{self._project}/pipelines/{pipeline.id}"
        builds = {job.id: job for job in list_optional(self._client, f"{path}/jobs", Job)}
        bridges = list_optional(self._client, f"{path}/bridges", Job)
        jobs = {job.name: job for job in (*statuses, *builds.values(), *bridges)}.values()
        started: list[CiCheck] = []
        for job in jobs:
            if job.status != "created":
                own = _convert_job(job, pipeline, has_log=job.id in builds)
                started += self._list_child_checks(pipeline, job, depth) or [own]
        # The API does not say what a created job waits for. Once nothing runs, it is a person.
        is_running = any(check.state == "pending" and not check.needs_person for check in started)
        has_gate = any(check.needs_person for check in started) or pipeline.status == "manual"
        return started + [
            replace(_convert_job(job, pipeline), needs_person=has_gate and not is_running)
            for job in jobs
            if job.status == "created"
        ]

    def _list_child_checks(self, parent: Pipeline, bridge: Job, depth: int) -> list[CiCheck]:
        """Return the jobs that keep the trigger job `bridge` from passing, to stand in its place.

        Another project's jobs are left out, because its logs may be more private than this one.
        """
        child = bridge.downstream_pipeline
        has_passed = _get_state(bridge) == "success"
        if has_passed or not (child and depth) or child.project_id != parent.project_id:
            return []
        return [
            replace(check, name=f"{bridge.name} / {check.name}")
            for check in self._describe_jobs(child, [], depth - 1)
            if check.state == "pending" or (check.state == "failure" and not bridge.allow_failure)
        ]


def _get_state(job: Job) -> CheckState:
    """Map a job's status. A canceled job is pending, since there is nothing to fix but to retry."""
    if job.status in {"success", "skipped"}:
        return "success"
    if job.allow_failure and job.status in {"failed", "manual", "canceled"}:
        return "success"
    return "failure" if job.status == "failed" else "pending"


def _convert_job(job: Job, pipeline: Pipeline, *, has_log: bool = False) -> CiCheck:
    state = _get_state(job)
    description = job.description or (job.failure_reason or "").replace("_", " ")
    for prefix, posted_state in _STATE_BY_PREFIX.items():
        if job.status == "skipped" and description.startswith(prefix):
            state, description = posted_state, description.removeprefix(prefix)
            break
    child_status = job.downstream_pipeline and job.downstream_pipeline.status
    is_stopped = job.status in {"manual", "canceled"} or child_status == "manual"
    return CiCheck(
        name=job.name,
        state=state,
        description=description,
        url=job.web_url or job.target_url or pipeline.web_url,
        log_id=str(job.id) if has_log else "",
        needs_person=state == "pending" and is_stopped,
        is_cancelled=job.status in {"canceling", "canceled"},
    )
