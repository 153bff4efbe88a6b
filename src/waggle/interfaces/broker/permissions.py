"""What a sandboxed agent may do and see through the broker (broker/server.py).

Every request is untrusted until it is checked here, outside the sandbox. An agent acts only as its
own run, cannot have anything run or read outside its own tree, and sees nothing from the other
agents until it has published its own candidate. Each command declares what it allows in a race
(`in_race`); commands that declare nothing are refused.
"""

from __future__ import annotations

import os
import re
import sqlite3
import stat
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any
from urllib.parse import quote

from msgspec import Struct

from waggle.agents.records import agent_questions, remarks, rival_runs, runs, steering
from waggle.base.errors import AmbiguousError, NotFoundError, WaggleError
from waggle.base.git.locate import Repository
from waggle.base.utils.clock import CONTENT_BYTES_HARD_MAX
from waggle.base.utils.parsing import InputLimitError, read_limited
from waggle.base.utils.sqlite import open_connection
from waggle.base.utils.text import shorten_id
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.view import encode_json_array
from waggle.core.state import facts, task_lists, tasks
from waggle.core.state.effect_tasks import is_ordered
from waggle.core.votes import briefings, candidates, rulings
from waggle.interfaces import system
from waggle.interfaces.commands.context import Context, Executable, RaceAccess
from waggle.interfaces.commands.effects.refusal import EFFECT_REFUSAL_HINT
from waggle.interfaces.commands.operation import Tool, load_command
from waggle.interfaces.commands.race.broker_launcher import get_viewed_marker_path
from waggle.interfaces.mcp.dispatch import Dispatcher, EventListener, ignore_event
from waggle.interfaces.mcp.tools import Resource
from waggle.interfaces.registry import REGISTRY
from waggle.interfaces.space_handle import SpaceHandle
from waggle.isolation.worktree import capture
from waggle.isolation.worktree.run_dirs import Worktree
from waggle.workqueue.records import forge


class SandboxedAgent(Struct, frozen=True, kw_only=True):
    """An agent in a race, as identified by the race itself."""

    common_dir: str
    """The git directory of the user's repository."""
    top: str | None
    """The user's working tree, which is also the path that the agent sees in its sandbox."""
    tree: str
    """The agent's working tree, as seen from outside the sandbox."""
    space: str
    task: str
    slot: int
    run: str
    by: dict[str, str]
    """The agent's name and, if known, its session, model and vendor."""
    notes: str
    """A directory for marker files that the race reads."""
    is_queued: bool = False
    """Whether it works on a task of the queue, where agents neither publish nor vote."""

    @property
    def seen_candidates_marker_path(self) -> str:
        """The marker file that records that the agent has seen the other candidates."""
        return get_viewed_marker_path(self.notes, self.run)

    def to_host_path(self, path: str) -> str | None:
        """Translate a path in the sandbox to the host. Return None if it is outside the tree."""
        path = os.path.normpath(path)
        for top in (self.top, self.tree):
            if top is not None:
                for name in {top, os.path.realpath(top)}:
                    if path == name or path.startswith(name + os.sep):
                        return self.tree + path[len(name) :]
        return None


_FILTERED_MODULES = (
    runs,
    rival_runs,
    agent_questions,
    facts,
    tasks,
    remarks,
    steering,
    forge,
    candidates,
    rulings,
    briefings,
)
_FILTER_SQL = "".join(owner.SANDBOX_VIEWS_SQL for owner in _FILTERED_MODULES)
"""Temporary views that hide what other agents wrote since the race began, and all candidates but
the viewer's own. SQLite resolves temporary names first, so no query can bypass them.
"""
_INDEX_HINT = re.compile(r"INDEXED BY \w+")


class _FilteredConnection(sqlite3.Connection):
    """A connection that reads through _FILTER_SQL. It strips index hints, as views have none."""

    def execute(self, sql: str, parameters: Any = (), /) -> sqlite3.Cursor:  # noqa: ANN401 - as in sqlite3
        return super().execute(_INDEX_HINT.sub("", sql), parameters)


class RestrictedSpace(LocalSpace):
    """A space whose reads can be limited to what one agent in a race may see."""

    viewer: str | None = None
    """The agent whose visibility applies, as `replica/agent`. None shows everything."""
    race_task = ""
    """The id of the race's task."""
    _filtered_db: sqlite3.Connection | None = None

    def refresh_view(self) -> sqlite3.Connection:
        """Update the view and return a connection that hides what the viewer may not see."""
        full_db = super().refresh_view()
        if self.viewer is None:
            return full_db
        if self._filtered_db is None:
            uri = f"file:{quote(self.view.path)}?mode=ro"
            self._filtered_db = open_connection(
                uri, uri=True, isolation_level=None, factory=_FilteredConnection
            )
            sql_functions = {
                "viewer": lambda: self.viewer,
                "race_task": lambda: self.race_task,
                "began": self._get_race_start_time,
                "rivals": self._encode_other_agents_as_json,
                "results": self._encode_own_candidate_ids,
            }
            for name, function in sql_functions.items():
                self._filtered_db.create_function(name, 0, function, deterministic=True)
            self._filtered_db.executescript(_FILTER_SQL)
        return self.snapshots.pin(self._filtered_db)

    @contextmanager
    def lift_view_filter(self) -> Iterator[None]:
        viewer = self.viewer
        self.viewer = None
        try:
            yield
        finally:
            self.viewer = viewer

    # SQL functions used by the filtering views. Lists are returned as JSON.

    def _get_race_start_time(self) -> int | None:
        """Return the timestamp at which the race's task was added."""
        return next(
            (task.at for task in tasks.list_tasks_by_id(self.view.db, [self.race_task])), None
        )

    def _encode_other_agents_as_json(self) -> str:
        return encode_json_array(
            set(runs.list_task_agents(self.view.db, self.race_task)) - {self.viewer}
        )

    def _encode_own_candidate_ids(self) -> str:
        return encode_json_array(candidates.list_ids_by_author(self.view.db, self.viewer or ""))

    def close(self) -> None:
        super().close()
        if self._filtered_db is not None:
            self._filtered_db.close()


def create_space_handle(agent: SandboxedAgent) -> SpaceHandle:
    """Return the store handle that the agents of a race share. It opens on first use."""
    repository = Repository(agent.common_dir, None)

    def open_restricted_space() -> LocalSpace:
        space = RestrictedSpace(repository, agent.space, REGISTRY, system.create_runtime())
        space.race_task = agent.task
        return space

    return SpaceHandle(open_restricted_space, lambda: repository.store_dir)


class BrokerContext(Context):
    """The context of one call by a sandboxed agent, which acts as its run in its own tree."""

    max_wait_s = 0.0

    def __init__(
        self,
        agent: SandboxedAgent,
        space_handle: SpaceHandle,
        *,
        cwd: str,
        key: str | None = None,
        on_event: EventListener = ignore_event,
        acting: str | None = None,
        **claimed: str | None,
    ) -> None:
        """Create the context. `acting` and `claimed` are the unverified identity and space."""
        environ = {"WAGGLE_TASK": agent.task, "WAGGLE_RUN": agent.run}
        runtime = system.create_runtime()
        super().__init__(
            cwd=cwd, environ=environ, runtime=runtime, space=agent.space, on_event=on_event
        )
        # Scope keys to this run, so that it cannot see what another agent wrote with the same key.
        self.key = None if key is None else f"race/{agent.task[:16]}/run/{agent.slot}/{key}"
        self.sandboxed_agent = agent
        self._space_handle = space_handle
        self._claimed_identity = {"name": acting, **claimed}

    @property
    def is_authenticated(self) -> bool:
        """Always true, because the broker identifies callers by their socket."""
        return True

    @property
    def repository(self) -> Repository:
        """The user's repository, with the agent's tree as its working tree."""
        return Repository(self.sandboxed_agent.common_dir, self.sandboxed_agent.tree)

    @property
    def cwd_repository(self) -> Repository:
        """The same as `repository`, so that changes to the agent's own `.git` have no effect."""
        return self.repository

    @property
    def space(self) -> RestrictedSpace:
        if self._space is None:
            self._space = self._space_handle.get_space()
        assert isinstance(self._space, RestrictedSpace)  # noqa: S101 - see `create_space_handle`
        return self._space

    def close(self) -> None:
        """Leave the store open for the next call."""

    @property
    def agent(self) -> Agent:
        """The agent of this run, whichever identity the call claims."""
        return Agent(**self.sandboxed_agent.by)

    def read_file(self, path: str, bytes_max: int = CONTENT_BYTES_HARD_MAX) -> bytes:
        """Read a file in the agent's tree."""
        host_path = self.sandboxed_agent.to_host_path(os.path.join(self.cwd, path))
        if host_path is None:
            raise _build_not_allowed_error(
                f"{path} is outside your working tree", "Specify a file inside it."
            )
        return read_file_in_tree(
            self.sandboxed_agent.tree,
            os.path.relpath(host_path, self.sandboxed_agent.tree),
            path,
            bytes_max,
        )

    def has_path(self, path: str) -> bool:
        """Return whether the agent may read a file at `path`. A link must not reveal the host's."""
        try:
            self.read_file(path, 0)
        except WaggleError as error:
            return error.code == "limit"
        return True

    def snapshot_work_tree(self, base: str) -> str:
        """Return the id of the agent's tree, excluding the files that were mounted into it."""
        run = Worktree(run_dir=os.path.dirname(self.sandboxed_agent.tree), base=base)
        return capture.snapshot_work_tree(self.repository, base, run)

    def execute(self, operation: Executable, request: Any) -> Any:  # noqa: ANN401 - each command has its own types
        """Run a command if a sandboxed agent is allowed to."""
        self._require_own_identity_and_space()
        if operation.in_race is None:
            reason = operation.race_refusal
            hint = _HINTS_BY_COMMAND.get(operation.name, _CONTINUE_HINT)
            raise _build_not_allowed_error(f"`waggle {operation.name}` was not run: {reason}", hint)
        for check in (
            _CHECKS_BY_RULE.get(operation.in_race),
            _CHECKS_BY_COMMAND.get(operation.name),
        ):
            if check is not None:
                check(self, request)
        if operation.in_race != "results":
            return self._execute_with_view_filter(operation, request, filtered=True)
        task = tasks.find_task(self.space.refresh_view(), self.sandboxed_agent.task).body
        stays_blind = task.wants_answer or task.attempts > 1
        if self._has_published() and not stays_blind:
            if operation.name != "vote":
                self._mark_other_candidates_seen()
            return self._execute_with_view_filter(operation, request, filtered=False)
        try:
            return self._execute_with_view_filter(operation, request, filtered=True)
        except NotFoundError, AmbiguousError:
            # Give the same error for a hidden candidate and a missing one, so that ids cannot be
            # probed.
            raise self._build_hidden_candidate_error(stays_blind=stays_blind) from None

    def _build_hidden_candidate_error(self, *, stays_blind: bool) -> WaggleError:
        if stays_blind:
            return _build_not_allowed_error(
                "you can see only your own candidate, because the attempts at this task must "
                "stay independent",
                "Finish your work and exit. The candidates are compared afterwards.",
            )
        if self.sandboxed_agent.is_queued:
            return _build_not_allowed_error(
                "you can see only your own candidate, which waggle makes from your working tree "
                "when you exit",
                f"{_OWN_CHANGES_HINT} When you have finished, exit; waggle then tests your work.",
            )
        return _build_not_allowed_error(
            "you can see only your own candidate until you have published it",
            f"{_OWN_CHANGES_HINT} To review the others and vote, finish your work and run "
            "`waggle publish` first.",
        )

    def _execute_with_view_filter(
        self,
        operation: Executable,
        request: Any,  # noqa: ANN401
        *,
        filtered: bool,
    ) -> Any:  # noqa: ANN401
        self.space.viewer = self.writer if filtered else None
        return super().execute(operation, request)

    def _require_own_identity_and_space(self) -> None:
        """Raise `not_allowed` if the call claims a different identity or space."""
        actual = {**self.sandboxed_agent.by, "space": self.sandboxed_agent.space}
        for field, claimed in self._claimed_identity.items():
            if claimed is not None and claimed != actual.get(field):
                raise _build_not_allowed_error(
                    f"the command was not run, because in this race your {field} is "
                    f"{actual.get(field)!r}, and you cannot act as {claimed!r}",
                    "Repeat the command without that option.",
                )

    def _has_published(self) -> bool:
        """Return whether the agent has published its candidate for the race's task."""
        self.space.viewer = self.writer
        return candidates.count_for_task(self.space.refresh_view(), self.sandboxed_agent.task) > 0

    def _mark_other_candidates_seen(self) -> None:
        os.makedirs(self.sandboxed_agent.notes, exist_ok=True)
        with open(self.sandboxed_agent.seen_candidates_marker_path, "wb"):
            return


def _build_not_allowed_error(message: str, next_step: str) -> WaggleError:
    return WaggleError("not_allowed", message, next_step)


def read_file_in_tree(
    tree: str, path: str, display_name: str, bytes_max: int = CONTENT_BYTES_HARD_MAX
) -> bytes:
    """Read a regular file under `tree` without following any symlink.

    Each directory is opened relative to its parent's descriptor, because the agent may replace a
    directory with a symlink at any time. Raises `not_found`, naming `display_name`, or `limit`.
    """
    *directories, file_name = path.split(os.sep)
    dir_fd = os.open(tree, os.O_RDONLY | os.O_DIRECTORY)
    try:
        for name in directories:
            child_fd = os.open(name, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW, dir_fd=dir_fd)
            os.close(dir_fd)
            dir_fd = child_fd
        # O_NONBLOCK avoids waiting for a writer if the file is a FIFO.
        file_fd = os.open(file_name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=dir_fd)
    except OSError as error:
        raise WaggleError(
            "not_found",
            f"cannot read {display_name}: {error.strerror}",
            "Specify a regular file, not a symlink.",
        ) from error
    finally:
        os.close(dir_fd)
    try:
        if not stat.S_ISREG(os.fstat(file_fd).st_mode):
            raise WaggleError(
                "not_found", f"{display_name} is not a regular file", "Specify a regular file."
            )
        with open(file_fd, "rb", closefd=False) as source:
            return read_limited(source, bytes_max)
    except InputLimitError as error:
        raise WaggleError(
            "limit", f"cannot read {display_name}: {error}", "Specify a smaller file."
        ) from error
    finally:
        os.close(file_fd)


ADDED_TASKS_MAX = 20
"""The maximum number of open tasks that an agent may add during one run."""


# --- permission checks ---------------------------------------------------------------------------

_OWN_CHANGES_HINT = "To see your changes so far, run `git status` and `git diff`."
_CONTINUE_HINT = "Continue with your task. Run `waggle prime` to see your current state."
_HINTS_BY_COMMAND = {"once": EFFECT_REFUSAL_HINT, "ask": EFFECT_REFUSAL_HINT}


def _require_race_task(context: BrokerContext, request: Any) -> None:  # noqa: ANN401 - several request types
    """Refuse a request for any task other than the race's."""
    if (
        request.task is not None
        and context.resolve_task(request.task).id != context.sandboxed_agent.task
    ):
        raise _build_not_allowed_error(
            f"you cannot use task {request.task} here, because it is not the task that you were "
            "given",
            f"Repeat the command for your own task, {shorten_id(context.sandboxed_agent.task)}.",
        )


def _require_publish_allowed(context: BrokerContext, request: Any) -> None:  # noqa: ANN401 - PublishRequest
    """Allow publishing only the working tree, and only before seeing the other candidates."""
    if request.commit is not None:
        raise _build_not_allowed_error(
            "here you can publish only your working tree, not a commit", "Omit --commit."
        )
    if os.path.exists(context.sandboxed_agent.seen_candidates_marker_path):
        raise _build_not_allowed_error(
            "you have seen the other candidates, so you can no longer change yours",
            "Vote on theirs: `waggle vote CANDIDATE --up` or `--down`.",
        )


def _refuse_restricted_task_options(context: BrokerContext, request: Any) -> None:  # noqa: ANN401 - TaskAddRequest
    """Allow a new task unless it specifies how it is tested, set up or decided.

    The number of tasks is limited too, because an agent that adds more than the others can finish
    would fill every future queue run.
    """
    db, agent = context.space.refresh_view(), context.sandboxed_agent
    since = runs.get_plan_timestamp(db, agent.task, context.space.replica, agent.slot)
    if task_lists.count_open_added_by(db, context.writer, since) >= ADDED_TASKS_MAX:
        raise WaggleError(
            "limit",
            f"this task was not added, because {ADDED_TASKS_MAX} tasks that you added are still "
            "open",
            "Finish your own task, and list any remaining work in your candidate's summary.",
        )
    forbidden = [
        name.replace("_", "-")
        for name in (
            "base", "rule", "test", "setup", "work", "protect", "results", "voter", "lead", "check",
            "schema", "explain", "vote_on",
        )
        if getattr(request, name)
    ]  # fmt: skip
    if request.attempts > 1:
        forbidden.append("attempts")
    if forbidden:
        raise _build_not_allowed_error(
            f"an agent that waggle started cannot set --{forbidden[0]} on a task",
            "Omit it, and describe your proposal in --prompt.",
        )


def _require_own_task(context: BrokerContext, request: Any) -> None:  # noqa: ANN401 - several request types
    """Allow writes only to a task that this agent added."""
    task = context.resolve_task(request.task)
    if task.id == context.sandboxed_agent.task:
        raise _build_not_allowed_error(
            "waggle has already assigned this task to you, and you cannot take, edit or close it",
            "Work on it in your working tree. Its contents become your candidate when you exit.",
        )
    # A person may have used the agent's name, or have assigned its task to an effect since.
    if task.by != context.writer or is_ordered(context.space.view.db, task):
        raise _build_not_allowed_error(
            f"task {shorten_id(task.id)} is not available to agents in this race", _CONTINUE_HINT
        )


def _refuse_test_setting_edits(context: BrokerContext, request: Any) -> None:  # noqa: ANN401 - EditRequest
    """Refuse edits that change how a task is tested."""
    del context
    if request.work or request.protect or request.no_globs:
        raise _build_not_allowed_error(
            "an agent that waggle started cannot change which of a candidate's files the tests use",
            "Omit --work, --protect and --no-globs.",
        )


PermissionCheck = Callable[[BrokerContext, Any], None]
"""Raises `not_allowed` for a request that a sandboxed agent may not make."""
_CHECKS_BY_RULE: Mapping[RaceAccess, PermissionCheck] = {
    "its task": _require_race_task,
    "own tasks": _require_own_task,
}
_CHECKS_BY_COMMAND: Mapping[str, PermissionCheck] = {
    "publish": _require_publish_allowed,
    "task add": _refuse_restricted_task_options,
    "task edit": _refuse_test_setting_edits,
}
"""Extra checks for some commands, in addition to their `in_race` rule."""
INSTRUCTIONS = """\
You are in a race: other agents do the same task, each in its own working tree. Do the task; when
you exit, your working tree becomes your candidate and is tested. checkpoint saves your progress.
fact_get and fact_search read shared facts; fact_add shares one. To review the other candidates,
publish yours first: then candidates and diff show them, and you can vote.
Errors say what happened and give a safe next step; `waggle X` in one is a shell command."""
QUEUE_INSTRUCTIONS = """\
You work on one task of a queue. Do the task; when you exit, your working tree becomes your
candidate and is tested, so you need not publish or vote. checkpoint saves your progress.
fact_get and fact_search read shared facts; fact_add shares one.
Errors say what happened and give a safe next step; `waggle X` in one is a shell command."""


class BrokerDispatcher(Dispatcher):
    """The MCP tools and resources that a sandboxed agent may use."""

    def __init__(self, agent: SandboxedAgent, space_handle: SpaceHandle) -> None:
        super().__init__(BrokerContext(agent, space_handle, cwd=agent.tree))
        self.space_handle = space_handle
        self.instructions = QUEUE_INSTRUCTIONS if agent.is_queued else INSTRUCTIONS
        self._agent = agent

    def clone(self) -> Dispatcher:
        return BrokerDispatcher(self._agent, create_space_handle(self._agent))

    def list_tools(self) -> Sequence[Tool]:
        return [tool for tool in super().list_tools() if load_command(tool.operation).in_race]

    def list_resources(self) -> Sequence[Resource]:
        return [
            resource
            for resource in super().list_resources()
            if load_command(resource.operation).in_race
        ]

    def create_context(
        self,
        client: str | None,
        acting: str | None = None,
        key: str | None = None,
        on_event: EventListener = ignore_event,
    ) -> Context:
        """Return the context for one call. The client's own name is ignored."""
        del client
        return BrokerContext(
            self._agent,
            self.space_handle,
            cwd=self._agent.tree,
            acting=acting,
            key=key,
            on_event=on_event,
        )
