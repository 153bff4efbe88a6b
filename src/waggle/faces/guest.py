"""What an agent may do through the door of its race (faces/door.py), and what it sees.

Whatever it says is hostile until judged here, outside its box: it acts as its run and as nobody
else, nothing that it names is run or read outside its own tree, and of its rivals it sees nothing
before its own result is in. Operations say what of them is for it (`in_race`); all others are
refused.
"""

from __future__ import annotations

import os
import re
import sqlite3
import stat
from collections.abc import Callable, Mapping, Sequence
from typing import Any
from urllib.parse import quote

from msgspec import Struct

from waggle.base.clock import CONTENT_BYTES_HARD_MAX
from waggle.base.errors import WaggleError
from waggle.base.words import short
from waggle.choice import candidates, fold, rulings
from waggle.faces import machine
from waggle.faces.calls import Calls, Listen, unheard
from waggle.faces.space_handle import SpaceHandle
from waggle.faces.tools import Resource
from waggle.git.locate import Repository
from waggle.log.entry import Agent
from waggle.ops.call import Call
from waggle.ops.operation import AnyOperation, InRace, Tool, find
from waggle.ops.race.doors import looked_path
from waggle.space import LocalSpace
from waggle.state import agent_questions, facts, remarks, runs, task_lists, tasks
from waggle.state.folds import FOLDS
from waggle.view.view import json_array
from waggle.worktree import reading
from waggle.worktree.folders import Worktree


class Guest(Struct, frozen=True, kw_only=True):
    """An agent of a race, as the race itself names it."""

    common_dir: str
    """The git folder of the user's repository."""
    top: str | None
    """Where the user's work tree is, and where the agent in its box believes to be."""
    tree: str
    """The folder in which it works, as seen from outside."""
    space: str
    task: str
    slot: int
    run: str
    by: dict[str, str]
    """Its name, and its session, model and vendor where they are known."""
    notes: str
    """A folder for what the race shall know of it."""

    @property
    def looked(self) -> str:
        """The file that tells that it has seen its rivals' results."""
        return looked_path(self.notes, self.run)

    def inside(self, folder: str) -> str | None:
        """Where a folder of the agent's lies as seen from outside; None: in no tree of it."""
        folder = os.path.normpath(folder)
        for top in (self.top, self.tree):
            if top is not None:
                for name in {top, os.path.realpath(top)}:
                    if folder == name or folder.startswith(name + os.sep):
                        return self.tree + folder[len(name) :]
        return None


_VEILED = (runs, agent_questions, facts, tasks, remarks, candidates, rulings, fold)
_VEIL = "".join(owner.VEIL for owner in _VEILED)
"""The view's tables without what rivals wrote since the race began, and without all results but the
viewer's own. SQLite looks a name up among the temporary ones first, so no query can forget it."""
_HINT = re.compile(r"INDEXED BY \w+")


class _Veil(sqlite3.Connection):
    """Reads through _VEIL: what names an index of a table finds a view there, which has none."""

    def execute(self, sql: str, parameters: Any = (), /) -> sqlite3.Cursor:  # noqa: ANN401 - theirs
        return super().execute(_HINT.sub("", sql), parameters)


class RestrictedSpace(LocalSpace):
    """A space whose reads can be held to what an agent of a race may see."""

    viewer: str | None = None
    """Whose eyes it is read with, as `replica/agent`; None sees everything."""
    race = ""
    """The race's task."""
    _veil: _Veil | None = None

    def fresh(self) -> sqlite3.Connection:
        """Fold what is new, and give the view's tables without what the viewer may not see."""
        whole = super().fresh()
        if self.viewer is None:
            return whole
        if self._veil is None:
            where = f"file:{quote(self.view.path)}?mode=ro"
            self._veil = sqlite3.connect(where, uri=True, isolation_level=None, factory=_Veil)
            known = {
                "viewer": lambda: self.viewer,
                "began": self._began,
                "rivals": self._rivals,
                "results": self._results,
            }
            for name, tell in known.items():
                self._veil.create_function(name, 0, tell, deterministic=True)
            self._veil.executescript(_VEIL)
        return self._veil

    # What the veils of tables ask for; the lists as JSON.

    def _began(self) -> int | None:
        """Stamp at which the race's task was added."""
        return next((one.at for one in tasks.some(self.view.db, [self.race])), None)

    def _rivals(self) -> str:
        return json_array(set(runs.agents(self.view.db, self.race)) - {self.viewer})

    def _results(self) -> str:
        return json_array(candidates.ids_of(self.view.db, self.viewer or ""))

    def close(self) -> None:
        if self._veil is not None:
            self._veil.close()
        super().close()


def keep(guest: Guest) -> SpaceHandle:
    """Store that all guests of a race share, to be opened when one of them calls."""
    repository = Repository(guest.common_dir, None)

    def make() -> LocalSpace:
        space = RestrictedSpace(repository, guest.space, FOLDS, machine.outside())
        space.race = guest.task
        return space

    return SpaceHandle(make, lambda: repository.store_dir)


class Visit(Call):
    """One call of a guest: it acts as its run, and in its own tree."""

    patience_s = 0.0

    def __init__(
        self,
        guest: Guest,
        kept: SpaceHandle,
        *,
        cwd: str,
        key: str | None = None,
        listen: Listen = unheard,
        acting: str | None = None,
        **said: str | None,
    ) -> None:
        """`acting` and `said` are who the call says that it is, and in which space."""
        environ = {"WAGGLE_TASK": guest.task, "WAGGLE_RUN": guest.run}
        outside = machine.outside()
        super().__init__(
            cwd=cwd, environ=environ, outside=outside, space=guest.space, listen=listen
        )
        # Keys of its own: what another agent wrote with the same one is none of its business.
        self.key = None if key is None else f"race/{guest.task[:16]}/run/{guest.slot}/{key}"
        self.guest = guest
        self._kept = kept
        self._claimed = {"name": acting, **said}

    @property
    def vouched(self) -> bool:
        """Whoever comes by the door is known."""
        return True

    @property
    def repository(self) -> Repository:
        """The user's repository, with the agent's tree for its work tree."""
        return Repository(self.guest.common_dir, self.guest.tree)

    @property
    def here(self) -> Repository:
        """The same: what an agent makes of its own `.git` has no say."""
        return self.repository

    @property
    def space(self) -> RestrictedSpace:
        if self._space is None:
            self._space = self._kept.space()
        assert isinstance(self._space, RestrictedSpace)  # noqa: S101 - `keep` makes no other
        return self._space

    def close(self) -> None:
        """Leave the store open for the next call."""

    @property
    def by(self) -> Agent:
        """The run's agent, whoever the call says that it is."""
        return Agent(**self.guest.by)

    def read(self, path: str) -> bytes:
        """A file within the agent's tree."""
        found = self.guest.inside(os.path.join(self.cwd, path))
        if found is None:
            raise _refused(f"{path} lies outside your work tree", "Give a file within it.")
        return read_within(self.guest.tree, os.path.relpath(found, self.guest.tree), path)

    def capture(self, base: str) -> str:
        """Tree id of the agent's tree: what was lent to it is none of its work."""
        run = Worktree(folder=os.path.dirname(self.guest.tree), base=base)
        return reading.snapshot(self.repository, base, run)

    def do(self, operation: AnyOperation, request: Any) -> Any:  # noqa: ANN401 - each has its own
        """Run an operation, as far as it is for a guest."""
        self._refuse_others()
        if operation.in_race is None:
            why = operation.not_in_race
            raise _refused(f"`waggle {operation.name}` was not run: {why}", _GO_ON)
        for judge in (_BY_RULE.get(operation.in_race), _BESIDES.get(operation.name)):
            if judge is not None:
                judge(self, request)
        if operation.in_race != "results":
            return self._run(operation, request, veiled=True)
        if self._is_in():
            if operation.name != "vote":
                self._note_look()
            return self._run(operation, request, veiled=False)
        try:
            return self._run(operation, request, veiled=True)
        except WaggleError as error:
            if error.code not in {"not_found", "ambiguous"}:
                raise
            # One answer for what is a rival's and for what is nothing: else guessing would tell.
            raise _refused(
                "of results you see your own alone until it is in",
                "Finish your work and `waggle publish` it; then look at the others' and vote.",
            ) from None

    def _run(self, operation: AnyOperation, request: Any, *, veiled: bool) -> Any:  # noqa: ANN401
        self.space.viewer = self.writer if veiled else None
        return super().do(operation, request)

    def _refuse_others(self) -> None:
        """Raise where the call claims to be another's, or another space's."""
        own = {**self.guest.by, "space": self.guest.space}
        for what, said in self._claimed.items():
            if said is not None and said != own.get(what):
                raise _refused(
                    f"in this race your {what} is {own.get(what)!r}, not {said!r}",
                    "Repeat the command without it.",
                )

    def _is_in(self) -> bool:
        """Tell whether the guest's own result for the race's task was published."""
        self.space.viewer = self.writer
        return candidates.count(self.space.fresh(), self.guest.task) > 0

    def _note_look(self) -> None:
        os.makedirs(self.guest.notes, exist_ok=True)
        with open(self.guest.looked, "wb"):
            return


def _refused(message: str, next_step: str) -> WaggleError:
    return WaggleError("not_allowed", message, next_step)


def read_within(tree: str, path: str, named: str) -> bytes:
    """Plain file below `tree`; no link on the way to it is followed.

    Folder by folder from an open handle: the agent may put a link in place of a folder meanwhile.
    Raises `not_found`, with the name that the caller gave it, or `limit`.
    """
    *folders, last = path.split(os.sep)
    handle = os.open(tree, os.O_RDONLY | os.O_DIRECTORY)
    try:
        for name in folders:
            inner = os.open(name, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW, dir_fd=handle)
            os.close(handle)
            handle = inner
        # Not to wait for whoever writes into a pipe.
        file = os.open(last, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=handle)
    except OSError as error:
        raise WaggleError(
            "not_found", f"cannot read {named}: {error.strerror}", "Give a plain file, not a link."
        ) from error
    finally:
        os.close(handle)
    try:
        if not stat.S_ISREG(os.fstat(file).st_mode):
            raise WaggleError("not_found", f"{named} is no plain file", "Give a plain file.")
        with open(file, "rb", closefd=False) as source:
            data = source.read(CONTENT_BYTES_HARD_MAX + 1)
    finally:
        os.close(file)
    if len(data) > CONTENT_BYTES_HARD_MAX:
        raise WaggleError("limit", f"{named} is too large for a candidate", "Leave it out.")
    return data


ADDED_MAX = 20
"""How many open tasks an agent may have added while it works on one."""


# --- what there is for a guest -----------------------------------------------------------------

_GO_ON = "Go on with the race's task; `waggle prime` says where you stand."


def _its_task(visit: Visit, request: Any) -> None:  # noqa: ANN401 - of several operations
    """Allow work on the race's task alone."""
    if request.task is not None and visit.task(request.task).id != visit.guest.task:
        raise _refused(
            f"task {request.task} is not this race's", f"Yours is {short(visit.guest.task)}."
        )


def _published(visit: Visit, request: Any) -> None:  # noqa: ANN401 - PublishRequest
    """Allow the work tree as it is, before the others' results were seen."""
    if request.commit is not None:
        raise _refused(
            "in a race the work tree is published as it is, no commit", "Leave --commit out."
        )
    if os.path.exists(visit.guest.looked):
        raise _refused(
            "you have seen the others' results, so yours stands as it was",
            "Vote on theirs: `waggle vote CANDIDATE --up` or `--down`.",
        )


def _added(visit: Visit, request: Any) -> None:  # noqa: ANN401 - TaskAddRequest
    """Allow a new task that says nothing of how it is tested, set up or decided.

    And only so many: an agent that hands on more than others can do would fill all nights to come.
    """
    db, guest = visit.space.fresh(), visit.guest
    since = runs.planned_at(db, guest.task, visit.space.replica, guest.slot)
    if task_lists.count_open_by(db, visit.writer, since) >= ADDED_MAX:
        raise WaggleError(
            "limit",
            f"you have added {ADDED_MAX} tasks that are open still; this one was not added",
            "Do your own task; what else there is belongs into your result's summary.",
        )
    given = [
        name
        for name in ("base", "rule", "test", "setup", "work", "protect", "results", "voter")
        if getattr(request, name)
    ]
    if given:
        raise _refused(
            f"an agent in a race gives a task no --{given[0]}",
            "Leave it out, and say in --prompt what you propose.",
        )


def _own_task(visit: Visit, request: Any) -> None:  # noqa: ANN401 - of several operations
    """Allow writes to a task that the guest added itself."""
    task = visit.task(request.task)
    if task.id == visit.guest.task:
        raise _refused(
            "the race's task is yours and your rivals' already: nobody takes, edits or ends it",
            "Do it in your work tree; what is there when you end is your result.",
        )
    if task.by != visit.writer:
        raise _refused(f"task {short(task.id)} is not for agents of this race", _GO_ON)


def _edited(visit: Visit, request: Any) -> None:  # noqa: ANN401 - EditRequest
    """Allow edits that leave alone how a task is tested."""
    del visit
    if request.work or request.protect or request.no_globs:
        raise _refused(
            "an agent in a race does not say what tests take from results", "Leave that out."
        )


Judge = Callable[[Visit, Any], None]
"""Raises `not_allowed` for a request that is not for a guest."""
_BY_RULE: Mapping[InRace, Judge] = {"its task": _its_task, "own tasks": _own_task}
_BESIDES: Mapping[str, Judge] = {"publish": _published, "task add": _added, "task edit": _edited}
"""What there is to say of some operations besides what they declare."""
INSTRUCTIONS = """\
You are an agent in a race: others do the same task, each in a work tree of its own. Do the task;
what is in your work tree when you end is your result, and is tested then. checkpoint saves how far
you are. fact_get and fact_search tell what is known, fact_add tells others. To judge the others'
results, publish yours first: then candidates and diff show theirs, and you can vote.
An error says what happened and the safe next step; `waggle X` in it is a command for a shell."""


class GuestCalls(Calls):
    """What a guest is offered over MCP."""

    instructions = INSTRUCTIONS

    def __init__(self, guest: Guest, kept: SpaceHandle) -> None:
        super().__init__(Visit(guest, kept, cwd=guest.tree))
        self.kept = kept
        self._guest = guest

    def another(self) -> Calls:
        return GuestCalls(self._guest, keep(self._guest))

    def tools(self) -> Sequence[Tool]:
        return [one for one in super().tools() if find(one.operation).in_race]

    def resources(self) -> Sequence[Resource]:
        return [one for one in super().resources() if find(one.operation).in_race]

    def call(
        self,
        client: str | None,
        said: str | None = None,
        key: str | None = None,
        listen: Listen = unheard,
    ) -> Call:
        """Context of one call; how the client names itself does not matter."""
        del client
        return Visit(
            self._guest, self.kept, cwd=self._guest.tree, acting=said, key=key, listen=listen
        )
