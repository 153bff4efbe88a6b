"""GitHub's three sources of CI results: commit statuses, check runs and workflow runs."""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from waggle.forge.drivers import github_types as api
from waggle.forge.errors import ForgeError
from waggle.forge.http import HttpClient, Params
from waggle.forge.model import CheckState, CiCheck

ACTIONS_APP = "github-actions"
_STATE_BY_RESULT: dict[str | None, CheckState] = {
    "success": "success", "neutral": "success", "skipped": "success",
    "failure": "failure", "error": "failure", "timed_out": "failure", "startup_failure": "failure",
    # Actions also reports a job that exceeds its `timeout-minutes` as cancelled.
    "cancelled": "failure",
}  # fmt: skip
"""Anything else is pending."""
_WAITING_FOR_PERSON = frozenset({"waiting", "action_required", "stale"})
"""The statuses and conclusions of an environment's gate, an unapproved run and an abandoned one."""
_STATES_BEST_FIRST = ("success", "pending", "failure")


class CheckReader:
    """Reads the checks of commits during one round."""

    def __init__(self, client: HttpClient) -> None:
        self._client = client
        self._repo = client.repository_path
        self._refusals: dict[str, ForgeError] = {}

    def list_checks(self, commit: str) -> list[CiCheck]:
        """Return one check for each name. If several jobs share a name, the worst one counts."""
        # The combined state is not used, because it is `pending` for a commit without statuses.
        statuses = self._client.get_pages(
            f"{self._repo}/commits/{commit}/status", api.Status, field="statuses"
        )
        checks = [*map(_convert_status, statuses), *self._list_runs(commit)]
        checks.sort(key=_rank_check)
        by_name = {check.name: check for check in checks}
        return [by_name[name] for name in sorted(by_name)]

    def read_log(self, check: CiCheck) -> str:
        """Return the end of a job's log, or else the report of the check run."""
        kind, _, number = check.log_id.partition(":")
        if kind == "job":
            try:
                # A report that a workflow publishes is listed like a job, but has no log.
                if log := self._client.read_log(f"{self._repo}/actions/jobs/{number}/logs"):
                    return log
            except ForgeError as error:
                # The failure is still worth reporting without its log.
                if error.failure != "missing_scope":
                    raise
        if not number or "check_runs" in self._refusals:
            return ""
        run = self._client.get_optional(f"{self._repo}/check-runs/{number}", api.CheckRun)
        output = run.output if run else api.CheckOutput()
        return self._client.redact_token("\n\n".join(filter(None, (output.summary, output.text))))

    def _list_runs(self, commit: str) -> list[CiCheck]:
        path = f"{self._repo}/commits/{commit}/check-runs"
        runs = self._list_if_allowed("check_runs", path, api.CheckRun, {"filter": "latest"})
        params = {"head_sha": commit, "exclude_pull_requests": "true"}
        path = f"{self._repo}/actions/runs"
        workflows = self._list_if_allowed("workflow_runs", path, api.WorkflowRun, params)
        if workflows is None:
            if runs is None:
                raise self._refusals["workflow_runs"]
            workflows = []
        # A workflow can run again for the same commit, and the checks of the earlier run remain.
        ordered = sorted(workflows, key=lambda workflow: workflow.id)
        current = list({(item.path, item.event): item for item in ordered}.values())
        superseded = {item.check_suite_id for item in workflows if item not in current} - {None}
        if runs is None:
            # A fine-grained token cannot be given access to the check runs of a private repository.
            runs = [job for workflow in current for job in self._list_jobs(workflow)]
        # GitHub may file a workflow's report under any run. Unlike a job, a report has a summary.
        runs = [
            run
            for run in runs
            if _get_suite_id(run) not in superseded
            or (
                run.output.summary
                and all(other.id <= run.id for other in runs if other.name == run.name)
            )
        ]
        return [_convert_run(run) for run in runs] + [
            _convert_result(workflow.name or workflow.path, workflow)
            for workflow in current
            if _adds_to_jobs(workflow, runs)
        ]

    def _list_if_allowed[T](
        self, field: str, path: str, item_type: type[T], params: Params
    ) -> list[T] | None:
        """Return a list, or None if it is refused. A refusal is charged, so it is remembered."""
        if field not in self._refusals:
            try:
                return self._client.get_pages(path, item_type, params, field=field)
            except ForgeError as error:
                # Enterprise Server answers 404 where Actions is not set up.
                is_absent = error.failure == "not_found" and field == "workflow_runs"
                if error.failure != "missing_scope" and not is_absent:
                    raise
                self._refusals[field] = error
        return None

    def _list_jobs(self, workflow: api.WorkflowRun) -> list[api.CheckRun]:
        path = f"{self._repo}/actions/runs/{workflow.id}/jobs"
        suite = api.CheckSuite(workflow.check_suite_id or 0)
        return [
            msgspec.structs.replace(job, app=api.App(ACTIONS_APP), check_suite=suite)
            for job in self._client.get_pages(path, api.CheckRun, field="jobs")
        ]


def _get_state(result: str | None) -> CheckState:
    return _STATE_BY_RESULT.get(result, "pending")


def _rank_check(check: CiCheck) -> tuple[int, bool]:
    """Return a key that puts the worst check last, and a failed job after a cancelled one."""
    return _STATES_BEST_FIRST.index(check.state), not (check.is_cancelled or check.needs_person)


def _get_suite_id(run: api.CheckRun) -> int | None:
    return run.check_suite.id if run.check_suite else None


def _adds_to_jobs(workflow: api.WorkflowRun, runs: Iterable[api.CheckRun]) -> bool:
    """Return whether a workflow is pending or has failed although none of its jobs shows that.

    It then awaits approval, has an invalid file, or has jobs that are not created yet.
    """
    jobs = [run for run in runs if _get_suite_id(run) == workflow.check_suite_id]
    return _get_state(workflow.conclusion) != "success" and all(
        _get_state(job.conclusion) != _get_state(workflow.conclusion) for job in jobs
    )


def _describe_conclusion(conclusion: str | None) -> str:
    return "" if conclusion in {None, "success", "failure"} else str(conclusion).replace("_", " ")


def _convert_status(status: api.Status) -> CiCheck:
    return CiCheck(
        name=status.context,
        state=_get_state(status.state),
        description=status.description or "",
        url=status.target_url or "",
    )


def _convert_run(run: api.CheckRun) -> CiCheck:
    is_job = run.app is not None and run.app.slug == ACTIONS_APP
    log_id = f"{'job' if is_job else 'run'}:{run.id}"
    return _convert_result(run.name, run, run.output.title, log_id)


def _convert_result(name: str, run: api.Run, title: str | None = None, log_id: str = "") -> CiCheck:
    return CiCheck(
        name=name,
        state=_get_state(run.conclusion),
        description=title or _describe_conclusion(run.conclusion),
        url=run.html_url or "",
        log_id=log_id,
        needs_person=(run.conclusion or run.status) in _WAITING_FOR_PERSON,
        is_cancelled=run.conclusion == "cancelled",
    )
