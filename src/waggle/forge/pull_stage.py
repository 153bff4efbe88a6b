"""The pull request stage: observe the queue, the remote and the forge, and then plan."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from functools import cached_property, partial

from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.utils import local_files
from waggle.base.utils.text import sanitize_line, shorten_id
from waggle.forge import feedback, feedback_text, pull_offers, pull_planner
from waggle.forge.actions import Plan, RoundFailure, is_fatal
from waggle.forge.errors import ForgeError
from waggle.forge.hook_output import quote_last_rejection
from waggle.forge.issue_facts import has_label
from waggle.forge.model import CiCheck, PullRequest
from waggle.forge.pull_actions import (
    CommentOnIssue,
    OpenPullRequest,
    load_refused_branches,
    read_issue_numbers,
)
from waggle.forge.pull_commits import PullCommits
from waggle.forge.pull_conversation import read_conversation
from waggle.forge.pull_description import has_old_evidence, list_described_candidates
from waggle.forge.pull_model import (
    BATCH_BRANCH,
    BRANCH_PREFIX,
    STATUS_NAME,
    BranchChange,
    BranchHead,
    FailedRevision,
    Lane,
    ObservedPull,
    PullsState,
    format_issue_branch,
)
from waggle.forge.repository_stage import split_pull_records
from waggle.forge.round import Round
from waggle.forge.untrusted_text import format_quote
from waggle.isolation.merge.tree_merge import MergeConflict
from waggle.workqueue.integration.forge_state import (
    explain_failed_revision,
    group_attempts_by_feedback,
)
from waggle.workqueue.records.branch import Blame
from waggle.workqueue.records.forge import TaskIssueLink, list_feedback
from waggle.workqueue.records.forge_entries import COMMENT_CHARS_MAX, ForgePull

FAILING_LOGS_MAX = 3
"""The logs of at most this many failing checks are read."""
_QUEUE_CHECK = "waggle's test run"
"""Stands for the queue's tests among the checks, if others' changes make them fail."""


def plan_pull_requests(round_: Round) -> Plan:
    """Plan everything that concerns pull requests. An error in one lane leaves out only that."""
    observer = _Observer(round_)
    lanes: list[Lane] = []
    failures: list[RoundFailure] = []
    for lane in observer.list_lanes():
        try:
            lanes.append(observer.observe_lane(lane))
        except WaggleError as error:
            if is_fatal(error) or error.code == "interrupted":
                raise
            failures.append(RoundFailure.from_error(lane.name, error))
    plan = pull_planner.plan_pulls(observer.build_state(lanes), round_.settings)
    return replace(plan, failures=(*failures, *plan.failures))


class _Observer:
    """Reads the state for one plan. It writes only fetched commits and caches."""

    def __init__(self, round_: Round) -> None:
        self._round = round_
        self._driver = round_.driver
        self._snapshot = round_.take_snapshot()
        self._git = PullCommits(round_.space, self._snapshot, round_.merge_cache, round_.environ)
        self._scan = partial(round_.space.scan_for_secrets, place="feedback")
        view = round_.space.read_snapshot()
        self._issue_by_task = read_issue_numbers(round_)
        self._links = {
            link.number: link
            for link in round_.read_links(view).values()
            if link.duplicate_of is None
        }
        self._records: dict[str, list[ForgePull]] = {}
        own_records, foreign_records = split_pull_records(round_)
        for record in own_records:
            self._records.setdefault(record.branch, []).append(record)
        foreign = {(record.task, record.number) for record in foreign_records}
        self._feedback = tuple(
            entry for entry in list_feedback(view) if (entry.task, entry.pull) not in foreign
        )
        self._listed = self._driver.list_pull_requests(BRANCH_PREFIX)
        self._has_tests = bool(round_.tests)
        self._store_dir = round_.space.store_dir
        self._searched = local_files.LANDED_WITHOUT_PULL.load(self._store_dir, set[str]) or set()
        """The tasks that landed another way, so that idle rounds do not search for them again."""

    @cached_property
    def _unexplained_tasks(self) -> set[str]:
        """The tasks that have landed, perhaps through a pull request that the log lacks."""
        records = (record for records in self._records.values() for record in records)
        explained = self._searched | {item.task for item in records if item.state == "merged"}
        return set(
            filter(self._has_landed, {link.task for link in self._links.values()} - explained)
        )

    @cached_property
    def _remote_commits(self) -> Mapping[str, str]:
        return self._git.list_remote_branches()

    def list_lanes(self) -> list[Lane]:
        """Return the lanes on which anything can happen, in the order of the merge queue."""
        queue, branch = self._snapshot.queue, self._snapshot.review_branch
        position = {task: index for index, task in enumerate(branch.candidate_by_task)}
        has_candidate = {candidate.task for candidate in queue.candidates.values()}
        listed = {pull.branch for pull in self._listed}
        refused = load_refused_branches(self._round.space.store_dir)
        links = sorted(
            self._links.values(), key=lambda item: position.get(item.task, len(position))
        )
        lanes = []
        for link in (*links, None):
            name = format_issue_branch(link.number) if link else BATCH_BRANCH
            records = tuple(self._records.get(name, ()))
            if self._serves_other_target(link, records):
                continue
            if link is None:
                is_active = self._round.settings.mode == "batch"
            else:
                is_active = link.task in has_candidate and self._is_unfinished(link.task)
            if is_active or name in listed or any(item.state == "open" for item in records):
                lane = Lane(
                    branch=name,
                    repository_id=self._round.repository_id,
                    issue=link.number if link else None,
                    records=records,
                    was_refused=name in refused,
                )
                lanes.append(lane)
        return lanes

    def _serves_other_target(
        self, link: TaskIssueLink | None, records: Sequence[ForgePull]
    ) -> bool:
        """Return whether the lane of `link`, or else the batch, is left to another target."""
        ids = [link.task] if link else [item.task for item in records if item.state == "open"]
        tasks = map(self._snapshot.queue.tasks.get, ids)
        return any(task.is_for_other_target for task in tasks if task)

    def _has_landed(self, task: str) -> bool:
        branch = self._snapshot.review_branch
        return branch.candidate_by_task.get(task) in branch.landed

    def _is_unfinished(self, task: str) -> bool:
        queued = self._snapshot.queue.tasks.get(task)
        if queued is None or queued.dropped:
            return False
        return not self._has_landed(task) or task in self._unexplained_tasks

    def observe_lane(self, lane: Lane) -> Lane:
        """Return `lane` with its branch, its pull requests and its offer."""
        pulls = self._find_known_pulls(lane)
        if commit := self._remote_commits.get(lane.branch):
            lane = replace(lane, remote_head=self._inspect_branch(lane, commit))
        lane = replace(lane, pulls=tuple(self._observe_pulls(lane, pulls)))
        lane = self._add_ci_log(self._add_obstacles(self._add_offer(self._explain_landings(lane))))
        notice = pull_planner.find_notice(lane)
        if notice is not None and lane.issue is not None:
            issue = self._driver.get_issue(lane.issue)
            is_posted = issue is None or any(
                self._round.is_own_comment(comment, notice.key)
                for comment in self._driver.list_comments(issue)
            )
            lane = replace(lane, is_notice_posted=is_posted)
        return lane

    def build_state(self, lanes: Sequence[Lane]) -> PullsState:
        """Return the planner's input for the observed `lanes`."""
        lanes = self._add_lost_pulls(lanes)
        number_by_candidate = {
            change.candidate: lane.open_pull.pull.number
            for lane in lanes
            if lane.open_pull is not None
            for change in lane.open_pull.head.changes
        }
        pending = self._snapshot.queue.revisions.values()
        observed = {lane.branch for lane in lanes}
        return PullsState(
            target=self._snapshot.target.name,
            lanes=tuple(self._add_status(lane, number_by_candidate) for lane in lanes),
            unobserved_count=sum(
                pull.branch in self._records and pull.branch not in observed
                for pull in self._listed
            ),
            feedback=self._feedback,
            pending_keys={entry.feedback_key for entries in pending for entry in entries},
            failed_revisions=self._failed_revisions,
            issue_by_task=self._issue_by_task,
        )

    # --- the queue -------------------------------------------------------------------------------

    @cached_property
    def _failed_revisions(self) -> dict[str, FailedRevision]:
        """Why no agent answers a piece of feedback on an open pull request, by its key."""
        queue, failed = self._snapshot.queue, {}
        listed = {pull.number for pull in self._listed}
        responses = group_attempts_by_feedback(queue.attempts)
        for entry in self._feedback:
            tried = responses.get((entry.task, entry.feedback_key), [])
            if entry.pull in listed and (reason := explain_failed_revision(tried)):
                last = max(tried, key=lambda attempt: attempt.at)
                words = last.note.partition("; last message: ")[2]
                failed[entry.feedback_key] = FailedRevision(
                    candidate=last.revises or "",
                    at=last.at,
                    reason=sanitize_line(reason, 400),
                    changed_nothing=last.changed_nothing,
                    details=f"The agent says:\n\n{format_quote(words, COMMENT_CHARS_MAX)}"
                    if last.changed_nothing and words
                    else quote_last_rejection(self._round, queue, entry.task),
                )
        return failed

    def _add_obstacles(self, lane: Lane) -> Lane:
        """Find out whether a person has taken the work over, or has pushed something in the way."""
        head, offer = lane.remote_head, lane.offer
        if lane.open_pull is None:
            return lane
        if lane.withdrawal and lane.issue is not None:
            issue = self._driver.get_issue(lane.issue)
            is_open = issue is not None and issue.is_open
            return replace(
                lane, is_released=is_open and not has_label(issue, self._round.settings.label)
            )
        if head is None or head.is_own or offer is None or not lane.needs_push(offer):
            return lane
        result = self._git.extend_branch(offer, head)
        return replace(lane, overlap=result.paths) if isinstance(result, MergeConflict) else lane

    def _add_offer(self, lane: Lane) -> Lane:
        mode, snapshot = self._round.settings.mode, self._snapshot
        if lane.issue is not None:
            lane = pull_offers.add_task_offer(lane, self._links[lane.issue], snapshot, self._git)
        elif mode == "batch":
            lane = pull_offers.add_batch_offer(lane, snapshot, self._git, has_tests=self._has_tests)
        if (lane.issue is None) == (mode == "batch"):
            return lane
        return replace(lane, offer=None, withdrawal=f'the project now uses the mode "{mode}"')

    def _add_status(self, lane: Lane, number_by_candidate: Mapping[str, int]) -> Lane:
        if lane.open_pull is None or not lane.open_pull.head.changes:
            return lane
        own = [change.candidate for change in lane.open_pull.head.changes]
        others = {item: number for item, number in number_by_candidate.items() if item not in own}
        status = pull_offers.build_status(
            own, others, self._snapshot, self._git, has_tests=self._has_tests
        )
        queued = self._snapshot.queue.candidates.get(own[0])
        tested = (queued.base, queued.commit) if queued and queued.published_change else None
        if status and status.state == "success" and tested != lane.open_pull.head.shared:
            # The queue is about to learn of those changes, except in a batch.
            is_batch = lane.issue is None
            status = pull_offers.UNTESTED_BATCH_STATUS if is_batch else pull_offers.WAITING_STATUS
        states = [check.state for check in lane.open_pull.checks if check.name == STATUS_NAME]
        if self._has_tests and not lane.open_pull.head.is_own and "success" not in states:
            status = status or pull_offers.WAITING_STATUS
        return replace(lane, status=status)

    # --- finding pull requests -------------------------------------------------------------------

    def _find_known_pulls(self, lane: Lane) -> list[PullRequest]:
        """Return the lane's open pull requests, and those that may have ended since their record.

        That includes the last rejected one, which a person may have reopened and merged.
        """
        pulls = [pull for pull in self._listed if pull.branch == lane.branch]
        watched = {item.number for item in lane.records if item.state == "open"}
        last = lane.records[-1] if lane.records else None
        if last is not None and last.state == "closed" and not pulls and not last.withdrawn:
            watched.add(last.number)
        for number in sorted(watched - {pull.number for pull in pulls}):
            pull = self._driver.get_pull_request(number)
            pulls.append(pull or self._describe_deleted_pull(lane.list_records(number)[0]))
        return pulls

    def _describe_deleted_pull(self, record: ForgePull) -> PullRequest:
        return PullRequest(
            number=record.number,
            title="",
            url=record.url,
            state="closed",
            branch=record.branch,
            base=self._snapshot.target.name,
            head=record.head or "",
        )

    def _add_lost_pulls(self, lanes: Sequence[Lane]) -> list[Lane]:
        """Look for unrecorded pull requests before opening one, or saying why there is none."""
        searched = set[str]()
        while True:  # a lane that turns out to have one gives its place to the next
            state = PullsState(target=self._snapshot.target.name, lanes=tuple(lanes))
            actions = pull_planner.plan_pulls(state, self._round.settings).actions
            names = {
                item.subject
                for item in actions
                if isinstance(item, OpenPullRequest | CommentOnIssue)
            }
            if not (new := names - searched):
                return list(lanes)
            lanes = [
                self._add_unrecorded_pulls(item) if item.name in new else item for item in lanes
            ]
            searched |= new

    def _explain_landings(self, lane: Lane) -> Lane:
        """Look for the pull request through which the lane's tasks landed, unless it is known."""
        tasks = self._unexplained_tasks
        if lane.issue is not None:
            tasks = tasks & {self._links[lane.issue].task}
        is_in_use = (lane.issue is None) == (self._round.settings.mode == "batch")
        if not (tasks and is_in_use) or any(item.pull.state == "merged" for item in lane.pulls):
            return lane
        found = self._add_unrecorded_pulls(lane)
        if found.pulls == lane.pulls and not self._round.is_dry_run:
            self._searched |= tasks
            local_files.LANDED_WITHOUT_PULL.save(self._store_dir, sorted(self._searched))
        return found

    def _add_unrecorded_pulls(self, lane: Lane) -> Lane:
        """Add the pull requests that a device opened just before it was killed."""
        seen = {item.number for item in lane.records} | {item.pull.number for item in lane.pulls}
        pulls = self._driver.find_pull_requests(lane.branch, self._snapshot.target.name)
        unseen = [pull for pull in pulls if pull.number not in seen]
        return replace(lane, pulls=(*lane.pulls, *self._observe_pulls(lane, unseen)))

    # --- reading pull requests -------------------------------------------------------------------

    def _observe_pulls(self, lane: Lane, pulls: Sequence[PullRequest]) -> Iterator[ObservedPull]:
        """Yield those of `pulls` that are waggle's, with their contents."""
        for pull in pulls:
            is_recorded = bool(lane.list_records(pull.number))
            if not is_recorded and not self._list_described_changes(lane, pull):
                continue
            if pull.state != "open":
                yield self._observe_ended_pull(lane, pull)
            else:
                yield self._observe_open_pull(lane, pull)

    def _inspect_branch(self, lane: Lane, commit: str) -> BranchHead:
        """Fetch and describe the tip of the lane's branch."""
        self._git.require_commit(commit, lane.branch)
        records = [item for item in lane.records if item.state == "open"]
        recorded = tuple(BranchChange(item.task, item.candidate) for item in records)
        head = BranchHead(commit=commit, changes=recorded)
        # The log says whether a commit is waggle's own, but not the order of a batch's candidates.
        states = [(item.head, item.taken_over) for item in records]
        if lane.issue is None or states != [(commit, False)]:
            head = self._git.inspect_commit(commit)
            # A person may have merged another issue's branch, or squashed the trailers away.
            own = tuple(
                change
                for change in head.changes
                if lane.issue in {None, self._issue_by_task.get(change.task)}
            )
            # A rebase or a reworded message changes no contents, but is someone else's work too.
            is_rewritten = (
                lane.issue is not None and own == recorded and any(item.head for item in records)
            )
            is_shared = is_rewritten or any(item.shared for item in records)
            is_own = head.is_own and own == head.changes and not is_shared
            head = replace(head, changes=own if is_own else own or recorded, is_own=is_own)
        return self._git.compare_with_target(head)

    def _list_described_changes(self, lane: Lane, pull: PullRequest) -> tuple[BranchChange, ...]:
        """Return the lane's candidates that the text names, if a device may have written it."""
        names = set(list_described_candidates(pull.body))
        changes = tuple(
            BranchChange(item.task, item.id)
            for item in self._snapshot.queue.candidates.values()
            if shorten_id(item.id) in names
            and lane.issue in {None, self._issue_by_task.get(item.task)}
        )
        return changes if changes and self._round.may_be_device(pull.author) else ()

    def _find_final_head(self, lane: Lane, pull: PullRequest) -> BranchHead:
        """Return what a pull request contained when it ended. No changes means: as recorded."""
        records = lane.list_records(pull.number)
        if not records:
            return BranchHead(commit=pull.head, changes=self._list_described_changes(lane, pull))
        recorded = BranchHead(commit=records[0].head or pull.head)
        is_unchanged = pull.head == records[0].head or records[0].state == pull.state
        if is_unchanged or not pull.head or not self._git.fetch_commit(pull.head, lane.branch):
            return recorded
        # A forge may report a push that came just after the merge, which the target then lacks.
        head, landed = self._git.inspect_commit(pull.head), self._snapshot.branch.landed
        if all(item.candidate in landed for item in records):
            return head if {item.candidate for item in head.changes} <= landed else recorded
        return head

    def _observe_ended_pull(self, lane: Lane, pull: PullRequest) -> ObservedPull:
        observed = ObservedPull(pull=pull, head=self._find_final_head(lane, pull))
        if pull.state == "merged" or lane.issue is None or not pull.title:  # a deleted one has none
            return observed
        observed = read_conversation(self._round, observed)
        text = feedback.join_comments(observed, self._round.settings)
        return replace(observed, reason=feedback_text.clean_comment(text, self._scan))

    def _observe_open_pull(self, lane: Lane, pull: PullRequest) -> ObservedPull:
        records = lane.list_records(pull.number)
        # Without its branch, the pull request is about to be closed, or the branch is restored.
        head = lane.remote_head or BranchHead(
            commit=pull.head, is_own=not any(item.taken_over for item in records)
        )
        if not records and not head.changes:
            head = replace(head, changes=self._list_described_changes(lane, pull))
        checks = self._driver.list_checks(pull) if pull.head == head.commit else []
        if self._find_shared_failure(head):
            checks.append(CiCheck(name=_QUEUE_CHECK, state="failure"))
        observed = ObservedPull(
            pull=pull,
            head=head,
            checks=tuple(map(self._clean_check, checks)),
            can_set_status=bool(pull.head == head.commit and self._driver.can_set_status(pull)),
            has_old_evidence=has_old_evidence(self._round.space, self._snapshot, pull.body),
        )
        observed = read_conversation(self._round, observed)
        if len(head.changes) > 1:
            paths = {
                item.task: self._git.list_changed_paths(item.candidate) for item in head.changes
            }
            observed = replace(observed, paths_by_task=paths)
        attempts = self._snapshot.queue.attempts
        is_answered = feedback.is_review_answered(observed, self._feedback, attempts)
        return replace(observed, is_review_answered=is_answered)

    def _find_shared_failure(self, head: BranchHead) -> Blame | None:
        """Return the failure of the queue's tests with what others have pushed to a branch."""
        candidates = (self._snapshot.queue.candidates.get(item.candidate) for item in head.changes)
        broken = (item for item in candidates if item and item.breaks)
        return next(
            (item.blame for item in broken if (item.base, item.commit) == head.shared), None
        )

    def _add_ci_log(self, lane: Lane) -> Lane:
        """Read the log of a CI failure, but only if an agent could be sent it now."""
        observed = lane.open_pull
        if observed is None or lane.offer is None:
            return lane
        state = PullsState(
            target="", lanes=(), feedback=self._feedback, failed_revisions=self._failed_revisions
        )
        resets = max((item.resets for item in lane.list_records(observed.pull.number)), default=0)
        plan = feedback.plan_feedback(lane, observed, resets, state, self._round.settings)
        # In a batch, the log tells which task the failure belongs to.
        is_unassigned = len(observed.head.changes) > 1 and plan.stops
        if not (is_unassigned or any(entry.source == "ci" for entry in plan.entries)):
            return lane
        with_log = replace(observed, ci_log=self._read_failure(observed))
        pulls = (with_log if item is observed else item for item in lane.pulls)
        return replace(lane, pulls=tuple(pulls))

    def _read_failure(self, observed: ObservedPull) -> str:
        """Return the part of the failing checks' logs that shows the failure."""
        failing = feedback.list_failing_checks(observed.checks, self._round.settings)
        blame = self._find_shared_failure(observed.head)
        logs = [(_QUEUE_CHECK, "\n".join((*blame.failing, blame.output)))] if blame else []
        for check in [check for check in failing if check.log_id][:FAILING_LOGS_MAX]:
            try:
                logs.append((check.name, self._driver.read_check_log(check)))
            except ForgeError as error:  # the check's name is still worth sending
                if is_fatal(error):
                    raise
                logs.append((check.name, f"(the log could not be read: {error.message})"))
        return feedback_text.join_log_tails(logs, self._scan)

    def _clean_check(self, check: CiCheck) -> CiCheck:
        if check.state != "failure" or check.name == STATUS_NAME:
            return check
        name, description = (
            sanitize_line(feedback_text.clean_comment(text, self._scan), 500)
            for text in (check.name, check.description)
        )
        return replace(check, name=name or "a check", description=description)
