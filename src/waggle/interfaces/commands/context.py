"""The context in which a command runs: directory, environment, caller and open space."""

from __future__ import annotations

import copy
import functools
import math
import os
import sqlite3
from collections.abc import Callable, Coroutine, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import cached_property
from typing import TYPE_CHECKING, Any, Literal, Protocol

from waggle.base.errors import NoRepositoryError, WaggleError
from waggle.base.git import space_repositories
from waggle.base.git.locate import Repository, find_repository, find_subdirectory
from waggle.base.unexpected import explain_failed_imports
from waggle.base.utils import local_files
from waggle.base.utils.clock import CONTENT_BYTES_HARD_MAX
from waggle.base.utils.ids import DEFAULT_SPACE as DEFAULT_SPACE  # noqa: PLC0414 - for commands
from waggle.base.utils.ids import normalize_id_prefix
from waggle.base.utils.model import Model
from waggle.base.utils.parsing import decode_json
from waggle.core.log.format.entry import Agent, Body, decode_envelope
from waggle.core.log.format.line import (
    format_caller_key,
    make_key_reused_error,
    validate_caller_key,
)
from waggle.core.log.journal.identity import is_race_agent, resolve_agent_fields
from waggle.core.log.journal.journal import Written
from waggle.core.log.space import Draft, LocalSpace, Runtime
from waggle.core.state.idempotency import (
    digest_request,
    has_same_caller_fields,
    has_written_under_legacy_key,
)

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

    from waggle.core.events import Event, EventName
    from waggle.core.state.tasks import Task
    from waggle.workqueue.settings.checkout import Checkout

ProgressStyle = Literal["nothing", "progress", "events", "race", "text"]
"""What is displayed while a command runs."""
RaceAccess = Literal["freely", "its task", "own tasks", "results"]
"""What an agent in a race may do with a command.

`freely`: anything. `its task`: work only on the race's task. `own tasks`: write only to tasks that
it added. `results`: anything, once its own candidate is final.
"""
TEXT_FILE_BYTES_MAX = 1024 * 1024
"""The maximum size of the file that an `@FILE` argument names."""
AGENT_NAME_CHARS_MAX = 40


def _wrap_error_after_write(error: WaggleError, last_write: Written) -> WaggleError:
    """Return the error to report when a local failure follows a successful write."""
    if error.code not in {"environment", "busy"}:
        return error
    reason = error.message
    if isinstance(error.__cause__, sqlite3.Error):
        reason = str(error.__cause__)  # its message says that nothing was recorded
    return WaggleError(
        "unfinished",
        f"the change was recorded as {last_write.id}, but the command did not finish. A later "
        f"step failed: {reason}",
        "Do not repeat the command: `waggle log` shows that the change is recorded. Run `waggle "
        "doctor`, and free some disk space if the disk is full.",
    )


class Durable(Model, frozen=True, kw_only=True):
    """Where a write has been stored durably."""

    journal: bool = True
    """Whether it is in this device's journal, which survives a crash."""
    frame: bool = False
    """Whether it is also committed to git."""


class Executable(Protocol):
    """The part of a command that a context needs. `operation.Operation` implements it."""

    name: str
    writes: bool
    reads: bool
    is_repeatable: bool
    progress_style: ProgressStyle
    in_race: RaceAccess | None
    race_refusal: str

    def run(self, context: Context, request: Any) -> Any:  # noqa: ANN401 - the types depend on the command
        """Call the command's function with the fields of `request`."""


class Context:
    """The state of one invocation of a command."""

    max_wait_s: float = math.inf
    """The longest time that the command may wait for data that has not arrived yet."""
    may_choose_remote: bool = True
    """Whether naming a remote chooses it for the log. An MCP tool or a button never does."""
    expands_file_arguments: bool = True
    """Whether a text such as `@FILE` names a file. What a person types into a web page does not."""
    table_budget_microusd: int | None = None  # if the command runs for a row of a table

    def __init__(  # noqa: PLR0913 - each argument is an independent setting
        self,
        *,
        cwd: str,
        environ: Mapping[str, str],
        runtime: Runtime,
        space: str | None = None,
        key: str | None = None,
        acting: str | None = None,
        model: str | None = None,
        vendor: str | None = None,
        session: str | None = None,
        on_event: Callable[[Event], None] = lambda _event: None,
    ) -> None:
        self.cwd = cwd
        self.environ = environ
        self.runtime = runtime
        self.key = validate_caller_key(key)
        self.on_event = on_event
        """Receives progress events, which the interface displays."""
        self.confirm: Callable[[str], bool] = lambda _question: False
        """Asks the user a yes/no question. Without a terminal, the answer is no."""
        self.prompt_choice: Callable[[str, int], int | None] = lambda _question, _maximum: None
        """Lets the user choose a number from 1 to a maximum with one key press."""
        self.require_shown: Callable[[Sequence[str]], None] = lambda _subject: None
        """Receives what a command is about to act on, and raises if the user saw something else."""
        self.on_output: Callable[[int, bytes], None] = lambda _stream, _chunk: None
        """Receives a subprocess's output as it is produced: stream 1 is stdout, 2 is stderr."""
        self.stdin_fd: int | None = None
        """The caller's standard input. None if this process's own input is not meant for it."""
        self.ask_secret: Callable[[str], str] | None = None
        """Prompts for a secret without echoing it. If None, the terminal is used."""
        self.interactive = False
        """Whether a user is at a terminal and can answer `confirm` and `prompt_choice`."""
        self.is_command_line = False
        self.explicit_agent = acting
        """The agent name passed explicitly with this invocation."""
        self.has_shared_name = False
        """Whether several agents behind one client may share the agent name."""
        self.render_command: Callable[[str], str] = str
        """Formats a command line for the caller. Interfaces without a shell replace it."""
        self.warn_program: Callable[[str], object] = lambda _message: None
        """Gives a Python warning to a program, which may never read its call's result."""
        self.register_stop: Callable[[Callable[[], object]], object] = lambda _stop: None
        """Receives a function that stops the running command from another thread."""
        self.requested_space = space or environ.get("WAGGLE_SPACE")
        """The space that the caller specified, if any."""
        self.may_use_personal_store = False
        """Whether the store of the user's own tables stands in if there is no repository here."""
        self._acting = acting
        self._model = model
        self._vendor = vendor
        self._session = session
        self._request_digest = ""
        """A digest of the request; see format/line.py."""
        self._request_fields: tuple[str, ...] = ()
        self._forget_space()
        self._announce = functools.cache(lambda text: self.emit("notice", text))
        """Emits each notice once, although several threads may have a reason to give it."""

    def _forget_space(self) -> None:
        self._space: LocalSpace | None = None
        self._space_is_borrowed = False
        self._holds: ExitStack | None = None

    def use_already_open_space(self, space: LocalSpace) -> None:
        """Use a space that is already open, and leave it open afterwards."""
        self._space, self._space_is_borrowed = space, True
        space.on_notice = self._announce

    def execute(self, operation: Executable, request: Any) -> Any:  # noqa: ANN401 - the types depend on the command
        """Run a command. All interfaces use this, so that a restricted context can refuse it.

        Raises the command's errors, and `invalid` if the idempotency key was used for another
        request.
        """
        self._request_fields = request.__struct_fields__
        if operation.writes and self.key is not None:
            self._request_digest = digest_request(operation.name, request, self.environ)
            with suppress(NoRepositoryError):  # a command that needs one reports that itself
                if local_files.JOURNAL.exists(self.repository.store_dir):
                    # Check the key first, because a command may have many side effects.
                    _ = self.earlier_write_with_same_key
        previous_write = self.last_write
        try:
            with explain_failed_imports():
                if operation.reads and operation.progress_style == "nothing":
                    with self._hold_snapshot():
                        return operation.run(self, request)
                return operation.run(self, request)
        except WaggleError as error:
            if (
                (last_write := self.last_write) is None
                or last_write is previous_write
                or operation.is_repeatable
                # These commands write as they go, and running them again resumes them.
                or operation.progress_style in {"race", "events"}
            ):
                raise
            raise _wrap_error_after_write(error, last_write) from error

    def create_child(self, space: str) -> Context:
        """Return a context for the same caller in another `space`. The caller must close it."""
        child = copy.copy(self)
        child.requested_space = space
        child._forget_space()  # noqa: SLF001 - the same class
        return child

    @contextmanager
    def _hold_snapshot(self) -> Iterator[None]:
        """Let a command read one state. It may reject its arguments before it opens the space."""
        with ExitStack() as holds:
            self._holds = holds
            if self._space is not None:
                holds.enter_context(self._space.hold_snapshot())
            try:
                yield
            finally:
                self._holds = None

    @property
    def last_write(self) -> Written | None:
        """The most recent write through the space, if the space is open."""
        return None if self._space is None else self._space.last_written

    @property
    def may_block(self) -> bool:
        """Whether a quick command may go on to run a program, which can take minutes."""
        import asyncio

        try:
            asyncio.get_running_loop()
        except RuntimeError:  # raised when no loop is running
            return True
        return False

    def run_async[R](self, coroutine: Coroutine[Any, Any, R]) -> R:
        """Run `coroutine` on a new event loop; raise CancelledError if it is stopped."""
        import asyncio

        async def run_cancellable() -> R:
            loop, current_task = asyncio.get_running_loop(), asyncio.current_task()
            assert current_task is not None  # noqa: S101 - this runs inside an event loop
            self.register_stop(
                lambda: loop.is_closed() or loop.call_soon_threadsafe(current_task.cancel)
            )
            return await coroutine

        with asyncio.Runner(loop_factory=self.runtime.create_loop) as runner:
            return runner.run(run_cancellable())

    def emit(
        self, event: EventName, message: str, task: str = "", command: str | None = None
    ) -> None:
        """Send a progress event to the listener."""
        from waggle.core.events import Event

        self.on_event(Event(event=event, task=task, message=message, command=command))

    def emit_web_link(self, task: str = "") -> None:
        """Send the URL of the web UI to the listener, if the web UI is running."""
        from waggle.core.log.journal.web_url import get_running_web_url

        link = get_running_web_url(self.repository.store_dir)
        if link is not None:
            self.emit("page", f"{link}{f'race/{task}' if task else ''}", task)

    def read_file(self, path: str, bytes_max: int = CONTENT_BYTES_HARD_MAX) -> bytes:
        """Return the content of a file that the caller named; raise `not_found`, `limit`."""
        from waggle.base.utils.user_files import read_user_file

        return read_user_file(os.path.join(self.cwd, path), bytes_max)

    def has_path(self, path: str) -> bool:
        """Return whether there is a file, directory or link at a `path` that the caller named."""
        return os.path.lexists(os.path.join(self.cwd, path))

    def expand_file_argument(self, text: str) -> str:
        """Return `text`, or the file's content if it is `@FILE`; raise `not_found`, `invalid`."""
        if not (self.expands_file_arguments and text.startswith("@")):
            return text
        from waggle.interfaces.commands.file_arguments import read_file_argument

        return read_file_argument(
            text,
            read_file=lambda path: self.read_file(path, TEXT_FILE_BYTES_MAX),
            exists=self.has_path,
            warn=lambda message: self.emit("warning", message),
        )

    @property
    def checkout(self) -> Checkout:
        """Where the command was started, which decides the project settings that apply."""
        from waggle.workqueue.settings.checkout import Checkout

        return Checkout(
            repository=self.repository,
            cwd_repository=self.cwd_repository,
            cwd=self.cwd,
            environ=self.environ,
            on_event=self._forward_event,
            request_fields=self._request_fields,
        )

    def _forward_event(self, event: Event) -> None:
        """Call the current listener, which a race replaces after it has built its sandbox."""
        self.on_event(event)

    @property
    def subdirectory(self) -> str:
        """The current directory relative to the working tree's root; "" at the root."""
        return find_subdirectory(self.cwd_repository, self.cwd)

    def make_command_portable(self, command: str, directory: str = "") -> str:
        """Rewrite `command` so that any device can run it in `directory`; raise `invalid`."""
        return self.checkout.make_command_portable(command, directory)

    def make_cwd_command_portable(self, command: str) -> str:
        """Make a command typed in the current directory portable; raise `invalid`."""
        if not self.subdirectory:
            return self.make_command_portable(command)
        from waggle.testrunner.changes.relative_paths import infer_command_dir, prepend_cd

        directory = infer_command_dir(
            command, self.cwd_repository.work_tree or "", self.subdirectory
        )
        return prepend_cd(directory, self.make_command_portable(command, directory))

    def make_globs_root_relative(self, patterns: tuple[str, ...]) -> tuple[str, ...]:
        """Return `patterns` relative to the repository root."""
        if not patterns or not self.subdirectory:
            return patterns
        from waggle.testrunner.changes.relative_paths import rebase_glob_to_root

        return tuple(
            rebase_glob_to_root(pattern, self.cwd_repository.work_tree or "", self.subdirectory)
            for pattern in patterns
        )

    def snapshot_work_tree(self, base: str) -> str:
        """Return a tree id for the current content of the caller's working tree."""
        from waggle.isolation.worktree import capture

        return capture.snapshot_work_tree(self.repository, base)

    def format_follow_up_command(self, arguments: str) -> str:
        """Return a follow-up command for the caller, including the agent name that it gave.

        A long name is left for the caller to add, because it would dominate the output.
        """
        if self.explicit_agent and len(self.explicit_agent) <= AGENT_NAME_CHARS_MAX:
            from shlex import quote

            arguments = f"{arguments} --as {quote(self.explicit_agent)}"
        return self.render_command(f"waggle {arguments}")

    @property
    def repository(self) -> Repository:
        """The repository that holds the store, with the caller's working tree."""
        return space_repositories.find_space_repository(
            self.cwd, self.environ, self.space_name, may_be_personal=self.may_use_personal_store
        )

    @property
    def cwd_repository(self) -> Repository:
        """The repository that contains the current directory, which may be an agent's clone."""
        try:
            return space_repositories.require_git_safe(
                find_repository(self.cwd, self.environ), self.environ
            )
        except NoRepositoryError:
            return self.repository  # that of a table, or the same error

    @property
    def space(self) -> LocalSpace:
        if self._space is None:
            self._space = self.open_space()
            if self._holds is not None:
                self._holds.enter_context(self._space.hold_snapshot())
        return self._space

    @property
    def in_race(self) -> bool:
        """Whether the caller is an agent in a race."""
        return is_race_agent(self.environ)

    @property
    def is_authenticated(self) -> bool:
        """Whether the caller's identity is verified, which only a race's broker can do."""
        return False

    @property
    def may_specify_programs(self) -> bool:
        """Whether the caller may specify a program for waggle to run."""
        return True

    @property
    def may_name_schema_files(self) -> bool:
        """Whether the caller may give a schema as the name of a file for waggle to read."""
        return True

    @property
    def has_open_space(self) -> bool:
        """Whether this context has opened its space for reading or writing."""
        return self._space is not None

    def open_space(self, name: str | None = None, *, copy: bool = False) -> LocalSpace:
        """Open a space, for another thread or under another name. The caller must close it."""
        from waggle.interfaces.registry import REGISTRY

        name = name or self.space_name
        space = LocalSpace(self.repository, name, REGISTRY, self.runtime, self.environ, copy=copy)
        space.on_notice = self._announce
        return space

    def reopen_space(self) -> None:
        """Open the space again on its next use, because the store's settings have changed."""
        self.close()
        self._space, self._space_is_borrowed = None, False

    def switch_to_memory_copy(self) -> None:
        """Continue with a read-only copy of the space in memory, because the disk is full."""
        self.close()  # An open space would keep its locks.
        self._space = self.open_space(copy=True)

    @property
    def space_name(self) -> str:
        return self.requested_space or DEFAULT_SPACE

    @property
    def spaces_to_sync(self) -> tuple[str, ...]:
        """The requested space, or else the configured spaces, or else all local spaces."""
        if self.requested_space:
            return (self.requested_space,)
        local_spaces = dict.fromkeys((DEFAULT_SPACE, *self.space.journal.list_spaces()))
        return self.space.config.spaces or tuple(local_spaces)

    @cached_property
    def agent(self) -> Agent:
        """The acting agent: from `--as`, WAGGLE_AGENT or the user name."""
        identity = self._acting, self._model, self._vendor, self._session
        return Agent(**resolve_agent_fields(self.environ, *identity))

    def load_operator_key(self) -> Ed25519PrivateKey:
        """Return the key for signing decisions; raise if this device cannot act as operator."""
        from waggle.core.log.journal.operator_key import load_authorized_key

        self.space.refuse_if_invited("approve, trust, invite or make other operator decisions")
        return load_authorized_key(self.environ, self.space.config.operators, self.ask_secret)

    @property
    def writer(self) -> str:
        """The acting agent as entries record it: `replica/agent`."""
        return f"{self.space.replica}/{self.agent.name}"

    def resolve_task(self, prefix: str | None, *, with_candidates: bool = False) -> Task:
        """Return the task with this id prefix, or else WAGGLE_TASK, or else the newest task.

        See `select_default_task` for how the newest task is chosen, and for `with_candidates`.
        """
        from waggle.core.state.tasks import find_task

        db = self.space.refresh_view()
        requested = prefix or self.environ.get("WAGGLE_TASK")
        if requested:
            return find_task(db, normalize_id_prefix(requested))
        from waggle.core.state.default_task import select_default_task

        return select_default_task(self.space.read_snapshot(), with_candidates=with_candidates)

    def resolve_task_or_candidate(
        self, name: str | None, *, newest: bool = False
    ) -> tuple[Task, str | None]:
        """Return the task that `name` identifies, or the candidate it identifies and its task.

        Without `name`, return the newest task that has candidates. See `resolve_candidate` for
        `newest`.
        """
        from waggle.core.votes.candidates import get_task_id

        try:
            return self.resolve_task(name, with_candidates=True), None
        except WaggleError as error:
            if error.code not in {"not_found", "invalid"} or name is None:
                raise
            candidate = self.resolve_candidate(name, newest=newest)
            return self.resolve_task(get_task_id(self.space.refresh_view(), candidate)), candidate

    def resolve_candidate(
        self,
        name: str,
        task: str | None = None,
        *,
        newest: bool = False,
        newest_race: bool = False,
    ) -> str:
        """Return the full id of a candidate, given an id prefix or its agent's name.

        An agent name means that agent's candidate for `task`, or for the default task. Raises
        `ambiguous` if the name could also mean a candidate of another task, unless `newest` is set:
        only commands that decide nothing may guess. With `newest_race`, the name is ambiguous only
        among queue tasks.
        """
        from waggle.core.votes import candidates

        try:
            return candidates.resolve_id(self.space.refresh_view(), normalize_id_prefix(name))
        except WaggleError as error:
            if error.code == "ambiguous":
                raise
            from waggle.core.state import agent_names  # slow to import

            task_id = task or self.resolve_task(None, with_candidates=True).id
            candidate_id = agent_names.find_candidate_of_agent(self.space, name, task_id, error)
            if not (task or newest or self.in_race or self.environ.get("WAGGLE_TASK")):
                agent_names.refuse_ambiguous_name(
                    self.space, name, candidate_id, newest_race=newest_race
                )
            return candidate_id

    @property
    def worktrees_dir(self) -> str:
        """The directory for worktrees, which is created if necessary."""
        from waggle.base.utils.user_dirs import create_worktrees_dir

        return create_worktrees_dir(self.environ)

    def is_task_from_this_device(self, task: Task) -> bool:
        """Return whether `task` was added on this device. Only such tasks' commands run here."""
        return task.is_from(self.space.replica)

    def append[B: Body](
        self, body: B, *extra_bodies: Body, content: Mapping[str, bytes] | None = None
    ) -> tuple[Written, B]:
        """Append `body` and `extra_bodies` in one transaction; return the position and body.

        The files in `content` are stored with the entry.

        A repeated idempotency key appends nothing and returns the first write. Raises `invalid` if
        that write had different content, and otherwise the errors of the space's `append_all`.
        """
        written = (
            self.earlier_write_with_same_key if extra_bodies else None
        )  # The extra entries have no key.
        if written is None:
            first_draft = Draft(
                body=body, key=self.get_stored_idempotency_key(), content=content or {}
            )
            drafts = [first_draft, *(Draft(body=extra) for extra in extra_bodies)]
            written = self.space.append_all(drafts, self.agent)[0]
        if written.fresh:
            return written, body
        recorded = self.read_recorded_body(written, type(body))
        # The same arguments can still refer to another tree or candidate.
        if not has_same_caller_fields(recorded, body):
            raise make_key_reused_error(self.key or "", written.id)
        return written, recorded

    def get_stored_idempotency_key(self, part: str = "") -> str | None:
        """Return the idempotency key as the journal stores it; `part` tells entries apart."""
        if self.key is None:
            return None
        legacy_key = f"{self.key}/{part}" if part else self.key
        if has_written_under_legacy_key(self.space, legacy_key, self.agent.name):
            return legacy_key
        return format_caller_key(self.agent.name, self.key, self._request_digest, part)

    @property
    def earlier_write_with_same_key(self) -> Written | None:
        """The earlier write with this idempotency key; None if the key is new or absent.

        Raises `invalid` if the key was used for another request. Only commands that read before
        they write need this; the journal handles all other cases.
        """
        key = self.get_stored_idempotency_key()
        return self.space.journal.find_by_key(self.space.name, key) if key else None

    def read_recorded_body[B: Body](self, written: Written, kind: type[B]) -> B:
        """Return the stored body of an entry. For a repeated key, it is the first call's.

        Raises `invalid` if the key belongs to another kind of entry.
        """
        line = self.space.updater.reader.find_written_line(written.seq, written.id)
        if line is not None and decode_envelope(line).kind == kind.KIND:
            return decode_json(line, kind)
        raise make_key_reused_error(self.key or "", written.id)

    def close(self) -> None:
        if self._space is not None and not self._space_is_borrowed:
            self._space.close()
