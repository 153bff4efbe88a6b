"""Where an operation runs: the folder, the environment, who acts, and the open space."""

from __future__ import annotations

import math
import os
from collections.abc import Callable, Coroutine, Mapping
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any, TypeVar

import msgspec
from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.ids import check_prefix
from waggle.base.shape import Shape
from waggle.base.words import short
from waggle.git.locate import Repository, find, is_foreign, place
from waggle.log.entry import Agent, Body, envelope, fields_of
from waggle.log.line import callers_key, check_callers_key, key_used, words_of
from waggle.space import Draft, LocalSpace, Runtime
from waggle.store.identity import acting, is_agent
from waggle.store.journal import JOURNAL_FILE, Written

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

    from waggle.agents.events import Event, EventName
    from waggle.ops.operation import AnyOperation
    from waggle.state.tasks import Task

B = TypeVar("B", bound=Body)
R = TypeVar("R")
MAIN = "main"
"""The space that is used where none is named."""
NAMED_CHARS_MAX = 40
_FILLED_IN = frozenset({"base", "made", "n", "operator", "over", "signature", "size", "supersedes"})
"""Fields of entries that no caller says: they come of what was here at that moment."""


def _meant(body: Body) -> dict[str, object]:
    """What an entry says of its caller's."""
    return {name: said for name, said in fields_of(body).items() if name not in _FILLED_IN}


def _unfinished(error: WaggleError, last: Written) -> WaggleError:
    """Error for what went wrong with this device after something was written."""
    if error.code not in {"environment", "busy"}:
        return error
    return WaggleError(
        "unfinished",
        f"it is in the log as {last.id}, but not all is done: {error.message.partition(';')[0]}",
        "Do not repeat it: `waggle log` shows it. See `waggle doctor`; free some disk space.",
    )


class Durable(Shape, frozen=True, kw_only=True):
    """Where a write became durable."""

    journal: bool = True
    frame: bool = False


def worktrees_of(environ: Mapping[str, str]) -> str:
    """Where the worktrees of agents and tests lie, be it there yet or not."""
    home = environ.get("HOME") or os.path.expanduser("~")
    cache = environ.get("XDG_CACHE_HOME") or os.path.join(home, ".cache")
    named = environ.get("WAGGLE_WORKTREES")
    return os.path.abspath(named or os.path.join(cache, "waggle", "worktrees"))


class Call:
    """One call of one operation."""

    patience_s: float = math.inf
    """How long the call may wait at most for what is not here yet."""
    last: bool = False
    """Whether the process ends with the call."""

    def __init__(  # noqa: PLR0913 - each is one fact about the call
        self,
        *,
        cwd: str,
        environ: Mapping[str, str],
        outside: Runtime,
        space: str | None = None,
        key: str | None = None,
        acting: str | None = None,
        model: str | None = None,
        vendor: str | None = None,
        session: str | None = None,
        listen: Callable[[Event], None] = lambda _event: None,
    ) -> None:
        self.cwd = cwd
        self.environ = environ
        self.outside = outside
        self.key = check_callers_key(key)
        self.listen = listen
        """Is told what happens in long work; a face shows it."""
        self.agree: Callable[[str], bool] = lambda _question: False
        """Asks the person at the terminal; where there is none, nobody agrees."""
        self.pick: Callable[[str, int], int | None] = lambda _question, _most: None
        """Lets the person at the terminal choose from 1 to a number with one key."""
        self.show: Callable[[int, bytes], None] = lambda _stream, _piece: None
        """Is given what a command prints, as it does: 1 for its output, 2 for its errors."""
        self.ask_secret: Callable[[str], str] | None = None
        """Asks the person for a word that is not shown; by default the terminal does."""
        self.attended = False
        """Whether a person sits at a terminal, whom `agree` and `pick` reach."""
        self.named = acting
        """Who the call itself says that acts."""
        self.unnamed = False
        """Whether the name is one that several agents may share, behind one client."""
        self.spell: Callable[[str], str] = str
        """Writes a command as the caller gives it; a face whose callers have no shell sets it."""
        self.stopping: Callable[[Callable[[], object]], object] = lambda _stop: None
        """Is told how long work can be stopped from another thread."""
        self.asked = space or environ.get("WAGGLE_SPACE")
        """The space that is named, if any."""
        self._acting = acting
        self._model = model
        self._vendor = vendor
        self._session = session
        self._words = ""
        """A digest of what is asked for; see log/line.py."""
        self._space: LocalSpace | None = None
        self._lent = False

    def lend(self, space: LocalSpace) -> None:
        """Let the call use a space that is open already, and leave it open."""
        self._space, self._lent = space, True

    def do(self, operation: AnyOperation, request: Any) -> Any:  # noqa: ANN401 - each has its own
        """Run an operation; every face does it through this, so a call that may not do all says so.

        Raises what the operation does, and `invalid` where the call's key was given for another.
        """
        if operation.writes and self.key is not None:
            self._words = self._words_of(operation, request)
            if os.path.exists(os.path.join(self.repository.store_dir, JOURNAL_FILE)):
                _ = self.first_write  # before anything is done: an operation may do much
        before = self._last
        try:
            return operation.run(self, request)
        except WaggleError as error:
            last = self._last
            if last is None or last is before or operation.tells == "race":
                raise
            raise _unfinished(error, last) from error

    @property
    def _last(self) -> Written | None:
        """What was written last through the space, if it is open."""
        return None if self._space is None else self._space.last

    def _words_of(self, operation: AnyOperation, request: Struct) -> str:
        given = {
            field.name: msgspec.to_builtins(value)
            for field in msgspec.structs.fields(request)
            if (value := getattr(request, field.name)) != field.default
        }
        if "task" not in given and "task" in request.__struct_fields__:
            given["task"] = self.environ.get("WAGGLE_TASK")
        return words_of(operation.name, given)

    def run(self, work: Coroutine[Any, Any, R]) -> R:
        """Run something to its end on a loop of its own; raise CancelledError if it is stopped."""
        import asyncio

        async def stoppable() -> R:
            loop, this = asyncio.get_running_loop(), asyncio.current_task()
            assert this is not None  # noqa: S101 - a loop runs it
            self.stopping(lambda: loop.is_closed() or loop.call_soon_threadsafe(this.cancel))
            return await work

        return asyncio.run(stoppable())

    def tell(
        self, event: EventName, message: str, task: str = "", command: str | None = None
    ) -> None:
        """Tell whoever listens what happens."""
        from waggle.agents.events import Event

        self.listen(Event(event=event, task=task, message=message, command=command))

    def tell_page(self, task: str = "") -> None:
        """Tell where the operator's page is, if one runs."""
        from waggle.store.page_link import running

        link = running(self.repository.store_dir)
        if link is not None:
            self.tell("page", f"{link}{f'race/{task}' if task else ''}", task)

    def read(self, path: str) -> bytes:
        """A file that the caller names; raise `not_found`."""
        path = os.path.join(self.cwd, path)
        try:
            with open(path, "rb") as file:
                return file.read()
        except OSError as error:
            raise WaggleError(
                "not_found",
                f"cannot read {path}: {error.strerror}",
                "Give a file that can be read.",
            ) from error

    def said(self, words: str) -> str:
        """Words, or those of the file that `@FILE` names; raise `not_found`, `invalid`."""
        if not words.startswith("@") or any(map(str.isspace, words)):
            return words
        try:
            return self.read(words[1:]).decode()
        except UnicodeDecodeError as error:
            raise WaggleError(
                "invalid",
                f"{words[1:]} is no text in UTF-8",
                "Give a text file; nothing was started.",
            ) from error

    @property
    def folder(self) -> str:
        """Where in the work tree the caller stands, from its top; "" is the top."""
        top = self.here.work_tree
        inside = os.path.relpath(os.path.realpath(self.cwd), os.path.realpath(top)) if top else ""
        return "" if inside == os.curdir or inside.startswith(os.pardir) else inside

    def shared(self, command: str, folder: str = "") -> str:
        """A command for the log, as any device can run it in a folder; raise `invalid`."""
        from waggle.exam.portable import shared

        tops = self.repository.work_tree, self.here.work_tree
        home = self.environ.get("HOME") or os.path.expanduser("~")
        up = os.path.relpath(os.curdir, folder or os.curdir)
        return shared(command, tuple(filter(None, tops)), home, up=up)

    def typed(self, command: str) -> str:
        """A command that the caller typed where they stand, for the log; raise `invalid`."""
        if not self.folder:
            return self.shared(command)
        from waggle.exam.typed import folder_meant, run_in

        folder = folder_meant(command, self.here.work_tree or "", self.folder)
        return run_in(folder, self.shared(command, folder))

    def globs(self, given: tuple[str, ...]) -> tuple[str, ...]:
        """Globs of files as they are from the top of the repository."""
        if not given or not self.folder:
            return given
        from waggle.exam.typed import glob_meant

        return tuple(glob_meant(one, self.here.work_tree or "", self.folder) for one in given)

    def capture(self, base: str) -> str:
        """Tree id of the work tree that the caller stands in, as it is."""
        from waggle.worktree import reading

        return reading.snapshot(self.repository, base)

    def command(self, words: str) -> str:
        """A command for the caller to go on with, under the name that it gave.

        A long name is left for the caller to add: it would cost more than all the rest.
        """
        if self.named and len(self.named) <= NAMED_CHARS_MAX:
            from shlex import quote

            words = f"{words} --as {quote(self.named)}"
        return self.spell(f"waggle {words}")

    @property
    def repository(self) -> Repository:
        """The repository whose store is used, with the work tree that the caller stands in."""
        return self._trusted(place(self.cwd, self.environ))

    @property
    def here(self) -> Repository:
        """The repository that the folder lies in: an agent's own clone, or the same."""
        return self._trusted(find(self.cwd, self.environ))

    def _trusted(self, found: Repository) -> Repository:
        """Return a repository; raise `environment` where git refuses to work in it."""
        if is_foreign(found, self.environ):
            from waggle.git.program import check_trusted

            check_trusted(found.work_tree or found.git_dir, self.environ)
        return found

    @property
    def space(self) -> LocalSpace:
        if self._space is None:
            self._space = self.open_space()
        return self._space

    @property
    def racing(self) -> bool:
        """Whether an agent of a race calls."""
        return is_agent(self.environ)

    @property
    def vouched(self) -> bool:
        """Whether the caller is proved to be who it says: only the door of a race proves it."""
        return False

    @property
    def may_command(self) -> bool:
        """Whether the caller may name a program that is run for it."""
        return True

    @property
    def opened(self) -> bool:
        """Whether anything was read or written through this call."""
        return self._space is not None

    def open_space(self, name: str | None = None, *, copy: bool = False) -> LocalSpace:
        """Open a space, for another thread or by another name; the caller closes it."""
        from waggle.state.folds import FOLDS

        return LocalSpace(self.repository, name or self.space_name, FOLDS, self.outside, copy=copy)

    def read_copy(self) -> None:
        """Go on with a copy in memory, which only reads: the disk has no room for more."""
        if self._space is not None and not self._lent:
            self._space.close()  # what is left open would keep its locks
        self._space = self.open_space(copy=True)

    @property
    def space_name(self) -> str:
        return self.asked or MAIN

    @property
    def carried(self) -> tuple[str, ...]:
        """The spaces to sync: the one that was asked for, the settings', or all that are here."""
        if self.asked:
            return (self.asked,)
        here = dict.fromkeys((MAIN, *self.space.journal.spaces()))
        return self.space.config.spaces or tuple(here)

    @cached_property
    def by(self) -> Agent:
        """Who acts: `--as`, WAGGLE_AGENT, or the user."""
        who = self._acting, self._model, self._vendor, self._session
        return Agent(**acting(self.environ, *who))

    def operator_key(self) -> Ed25519PrivateKey:
        """The operator's key, to rule here with; raise what `operator.ruling_here` does."""
        from waggle.store.operator import ruling_here

        return ruling_here(self.environ, self.space.config.operators, self.ask_secret)

    @property
    def writer(self) -> str:
        """The same as entries carry it: `replica/agent`."""
        return f"{self.space.replica}/{self.by.name}"

    def task(self, prefix: str | None, *, results: bool = False) -> Task:
        """The task of an abbreviated id; without one, WAGGLE_TASK or the newest task.

        That is the newest of this device and those that it trusts, where they have any; for who
        asks for `results`, the newest that has some. What an agent added in a race does not stand
        before that.
        """
        from waggle.state.tasks import default_task, find_task

        db = self.space.fresh()
        wanted = prefix or self.environ.get("WAGGLE_TASK")
        if wanted:
            return find_task(db, check_prefix(wanted))
        from waggle.state.runs import race_of
        from waggle.view.trust import believed

        fits = None
        if results:
            from waggle.choice.candidates import has_any

            fits = partial(has_any, db)
        ours = believed(db, self.space.replica)
        task = (fits and default_task(db, ours, fits)) or default_task(db, ours)
        if task is not None:
            race = race_of(db, task.by, task.at)
            return find_task(db, race) if race else task
        raise WaggleError("not_found", "there is no task yet", "Add one: `waggle task add TITLE`.")

    def task_or_candidate(
        self, words: str | None, *, newest: bool = False
    ) -> tuple[Task, str | None]:
        """The task that words name, as `task` does; or a candidate's, with the candidate.

        Without any words, the newest task that has results. `newest` is as for `candidate`.
        """
        from waggle.choice.candidates import task_of

        try:
            return self.task(words, results=True), None
        except WaggleError as error:
            if error.code not in {"not_found", "invalid"} or words is None:
                raise
            candidate = self.candidate(words, newest=newest)
            return self.task(task_of(self.space.fresh(), candidate)), candidate

    def candidate(
        self,
        words: str,
        task: str | None = None,
        *,
        newest: bool = False,
        newest_race: bool = False,
    ) -> str:
        """The whole id of a candidate: named by an abbreviated id, or by its agent's name.

        A name means the agent's candidate for `task`; without one, for the task that is meant
        where none is named. Raises `ambiguous` if the name could also mean a candidate of another
        task, unless `newest` is set: only commands that decide nothing may guess. With
        `newest_race`, the name is ambiguous only among tasks of the queue.
        """
        from waggle.choice import candidates
        from waggle.choice.ballot import named_candidate

        try:
            return candidates.find(self.space.fresh(), check_prefix(words))
        except WaggleError as error:
            if error.code == "ambiguous":
                raise
            meant = task or self.task(None, results=True).id
            named = named_candidate(self.space.fresh(), meant, words, self.space.replica)
            if named is None and error.code == "invalid":
                raise WaggleError(
                    "invalid",
                    f"{words!r} is no id, and no agent of that name has a result for task"
                    f" {short(meant)}",
                    f"`waggle show {short(meant)}` lists that task's results. Name those of other"
                    " tasks by their ids.",
                ) from error
            if named is None:
                raise
            if not (task or newest or self.racing or self.environ.get("WAGGLE_TASK")):
                from waggle.ops.agent_names import refuse_ambiguous_name

                refuse_ambiguous_name(self.space, words, named, newest_race=newest_race)
            return named

    @property
    def worktrees(self) -> str:
        """Where worktrees are made: the user's cache, outside every repository.

        Raises `environment` where it cannot be made.
        """
        folder = worktrees_of(self.environ)
        try:
            os.makedirs(folder, exist_ok=True)
        except OSError as error:
            raise WaggleError(
                "environment",
                f"there can be no {folder} for the folders of agents and tests: {error.strerror}",
                "Name one that can be written by WAGGLE_WORKTREES. Nothing was started.",
            ) from error
        return folder

    def owns(self, task: Task) -> bool:
        """Tell whether a task was added on this device, whose commands alone are run here."""
        return task.by.startswith(f"{self.space.replica}/")

    def append(
        self, body: B, *more: Body, content: Mapping[str, bytes] | None = None
    ) -> tuple[Written, B]:
        """Append an entry, and `more` in the same transaction; give its place and what it says.

        Files in `content` go along with it.

        A repeated key appends nothing, and gives the first call's. Raises `invalid` where that said
        something else, and as a space's `append_all`.
        """
        written = self.first_write if more else None  # of what has no key of its own
        if written is None:
            first_draft = Draft(body=body, key=self.own_key(), content=content or {})
            drafts = [first_draft, *(Draft(body=one) for one in more)]
            written = self.space.append_all(drafts, self.by)[0]
        if written.fresh:
            return written, body
        first = self.recorded(written, type(body))
        if _meant(first) != _meant(body):  # the same words for another work tree, or another result
            raise key_used(self.key or "", written.id)
        return written, first

    def own_key(self, part: str = "") -> str | None:
        """The call's key as the journal keeps it; one of several entries has a `part`.

        Earlier versions kept a key as it is, for all agents: there it is the caller's where the
        caller wrote the entry.
        """
        if self.key is None:
            return None
        plain = f"{self.key}/{part}" if part else self.key
        before = self.space.journal.written(self.space.name, plain)
        if before is not None:
            line = self.space.folding.reading.written(before.seq, before.id)
            if line is None or envelope(line).by.name == self.by.name:
                return plain
        return callers_key(self.by.name, self.key, self._words, part)

    @property
    def first_write(self) -> Written | None:
        """What this call's key wrote before; None where the key is new, or there is none.

        Raises `invalid` where it was given for something else. Only for what looks before it
        writes: the journal itself sees to all else.
        """
        key = self.own_key()
        return self.space.journal.written(self.space.name, key) if key else None

    def recorded(self, written: Written, kind: type[B]) -> B:
        """What an entry says: for a repeated key that is the first call's, not this one's.

        Raises `invalid` where the key belongs to another kind of write.
        """
        line = self.space.folding.reading.written(written.seq, written.id)
        if line is not None and envelope(line).kind == kind.KIND:
            return msgspec.json.decode(line, type=kind)
        raise key_used(self.key or "", written.id)

    def close(self) -> None:
        if self._space is None or self._lent:
            return
        if self.last:
            self._space.leave_open()
        else:
            self._space.close()
