"""Give each commit the test environment that its own dependencies require.

DIR/env-KEY.json     names the finished environment of a key, and what its setup has read
DIR/env-KEY-XXXX/    one setup run; a discarded one stays until `remove_unused`
DIR/compiled/        the baseline's compiled dependencies

Settings that have yet to be accepted get `ProvisionalSetups`, which no record in DIR names.
"""

from __future__ import annotations

import asyncio
import contextlib
import copy
import os
import re
import tempfile
import weakref
from collections.abc import AsyncIterator, Callable, Container, Iterable, Sequence

import msgspec
from msgspec import Struct

from waggle.base.errors import FailedError
from waggle.base.utils.files import (
    list_dir_if_present,
    read_cache_file,
    remove_if_present,
    try_lock,
    write_cache_file,
)
from waggle.base.utils.process import read_last_lines
from waggle.isolation.sandbox import mounts, process, withheld
from waggle.isolation.sandbox.access_advice import Grant, advise_access
from waggle.isolation.sandbox.base import Sandbox
from waggle.isolation.sandbox.network.denials import explain_denied_hosts
from waggle.isolation.sandbox.network.gateway import LIFT_ADVICE, NetworkGateway
from waggle.isolation.sandbox.scratch_dir import ScratchDir
from waggle.isolation.sandbox.symlinks import is_package_environment
from waggle.isolation.worktree import run_dirs
from waggle.isolation.worktree.run_dirs import Worktree
from waggle.testrunner.ecosystems.base import Blocker, format_first_path_and_count
from waggle.testrunner.runs import runner
from waggle.testrunner.runs.build_cache import BuildCache
from waggle.testrunner.runs.command_results import OUTPUT_LINES_MAX
from waggle.testrunner.runs.run_cache import RunCache
from waggle.testrunner.runs.runner import TestEnvironment
from waggle.testrunner.setup.setup_hosts import SetupHosts
from waggle.testrunner.setup.setup_plans import SetupPlan, SetupPlanner
from waggle.testrunner.setup.setup_reads import run_setup_command
from waggle.testrunner.setup.shared_checkout import SharedCheckout

SETUP_TIMEOUT_S = 1800.0
SETUP_ATTEMPTS = 2
ERROR_LINES_MAX = 20
ERROR_CHARS_MAX = 4000
_BUILD_CACHE_DIR = "compiled"
_ENTRY_NAME = re.compile(r"env-([0-9a-f]+)(?:\.json|-\w+)")
_UNREACHABLE = Blocker(
    message="a download could not reach its server",
    next_step="Check this machine's network connection and registry settings, then try again.",
)
_MACHINE_SIGNS = {
    # A recursive mkdir can report a read-only parent as missing.
    r"\bEROFS\b|read-only ?file ?system|ENOENT: [\w ]+, mkdir '/": Blocker(
        message="it tried to write to a path that is read-only in the sandbox",
        next_step=advise_access("To allow the path that the output names, add", Grant("write")),
    ),
    r"\bENOSPC\b|no space left on device": Blocker(
        message="the disk is full", next_step="Free some disk space, then try again."
    ),
    r"\b(?:ENOTFOUND|EAI_AGAIN|ECONNRE\w+|ETIMEDOUT|E\w+UNREACH)\b|connection ?(?:refused|reset)"
    r"|failure in name resolution|name or service not known|network is unreachable|no such host"
    r"|could(?: not|n't) (?:resolve (?:host|proxy)|connect)|dns error|unknown ?host|i/o timeout"
    r"|(?:connect(?:ion)?|read|operation) timed out|trouble with your network|bad gateway"
    r"|service unavailable|gateway time-?out|too many requests": _UNREACHABLE,
}
"""What a failed setup prints, in any letter case, when the machine is the cause."""


class SetupError(FailedError):
    """The setup command failed on a commit.

    `log` is the path of its full output. `blocker` is set if the output points to the sandbox or
    the machine. A candidate can print such text, so that is a reason not to fail it, but no reason
    to stop. `is_machine_fault` is set if the target's setup fails here in the same way, which a
    candidate cannot arrange.
    """

    def __init__(
        self,
        command: str,
        status: int,
        log: str,
        sandbox: Sandbox,
        *,
        timed_out: bool = False,
        denied_hosts: Sequence[str] = (),
    ) -> None:
        outcome = f"exited with status {status}"
        if timed_out:
            outcome = f"was stopped after {SETUP_TIMEOUT_S:g} s (status {status})"
        output = read_last_lines(log, ERROR_LINES_MAX)[-ERROR_CHARS_MAX:].strip()
        next_step = (
            f"Read its output in {log}, and then fix the dependencies or the setup command. That "
            "command comes from `setup` in the committed .waggle.toml, or from the --setup "
            "option of the race or the worker. Without either, waggle chooses it from the "
            "project's dependency files."
        )
        text = read_last_lines(log, OUTPUT_LINES_MAX)
        signs = (sign for key, sign in _MACHINE_SIGNS.items() if re.search(f"(?i){key}", text))
        self.blocker = next(signs, None)
        if denied_hosts:
            cause, remedy = explain_denied_hosts(denied_hosts)
            self.blocker = Blocker(message=cause, next_step=remedy)
        elif self.blocker is None and (suspects := withheld.find_suspects(sandbox, command, text)):
            cause, remedy = withheld.format_withheld(sandbox, suspects)
            self.blocker = Blocker(message=cause, next_step=remedy)
        if self.blocker is not None:
            outcome = f"{outcome}, and {self.blocker.message}"
            next_step = f"Its output is in {log}. {self.blocker.next_step}"
        if self.blocker == _UNREACHABLE and sandbox.is_proxied:
            next_step += f" A program that ignores HTTPS_PROXY reaches no host here. {LIFT_ADVICE}"
        next_step = f"{next_step}\n{sandbox.describe_masks()}".rstrip()
        summary = f"the setup command {command!r} {outcome}"
        super().__init__("failed", f"{summary}:\n{output}" if output else summary, next_step)
        self.summary = summary
        """The message without the command's output."""
        self.command = command
        self.log = log
        self.denied_hosts = denied_hosts
        self.is_machine_fault = False


class _SetupRun(Struct, frozen=True):
    """A run of the setup command that has succeeded."""

    tree: Worktree
    read: frozenset[str] | None
    """The tracked files that it has read, or None if they were not observed."""
    denied_hosts: Sequence[str]


class _FinishedSetup(Struct, frozen=True, kw_only=True):
    """The record of a successful setup."""

    directory: str
    commit: str
    sandbox: str
    """The kind of sandbox that it ran in, with its `[env]`. Others cannot use its files."""
    schemas: tuple[str, ...] | None = None
    """What `SetupPlanner.select_schemas` gave for its reads, or None if they were not observed."""


class ProvisionalSetups:
    """Setups that run in the directory of another cache, which uses them only once published.

    They cannot be moved there later, because an environment may contain its own path.
    """

    def __init__(self, directory: str, tag: str) -> None:
        """Run setups in `directory`. `tag` is a word that no other process uses."""
        import fcntl  # Windows has none, and must still be able to import this module

        self.directory = directory
        self.tag = tag
        self._published: set[str] = set()
        os.makedirs(directory, exist_ok=True)
        self._lock = os.open(directory, os.O_RDONLY)
        fcntl.flock(self._lock, fcntl.LOCK_SH)  # keeps `remove_unused` from deleting them

    def publish(self, cache_dir: str, *, may_replace: bool, with_build_cache: bool) -> None:
        """Publish the setups that the cache in `cache_dir` has finished.

        With `may_replace`, they take the place of those for another sandbox or `[env]`.
        """
        for name in list_dir_if_present(cache_dir):
            if not (_ENTRY_NAME.fullmatch(name) and name.endswith(".json")):
                continue
            path = os.path.join(self.directory, name)
            record = read_cache_file(os.path.join(cache_dir, name), _FinishedSetup)
            existing = read_cache_file(path, _FinishedSetup)
            if record and (not existing or (may_replace and existing.sandbox != record.sandbox)):
                self._published.add(record.directory)
                write_cache_file(path, msgspec.json.encode(record))
        if with_build_cache:
            with contextlib.suppress(OSError):  # nothing was compiled, or it has a cache already
                os.rename(
                    os.path.join(cache_dir, _BUILD_CACHE_DIR),
                    os.path.join(self.directory, _BUILD_CACHE_DIR),
                )

    def close(self) -> None:
        """Delete the setups that were not published. After a kill, `remove_unused` does that."""
        try:
            for name in list_dir_if_present(self.directory):
                is_own = _ENTRY_NAME.fullmatch(name) and f"-{self.tag}" in name
                if is_own and name not in self._published:
                    _remove_environment(os.path.join(self.directory, name))
        finally:
            os.close(self._lock)


class _SharedSetupState:
    """The state that concurrent callers with the same key share."""

    def __init__(self) -> None:
        self.lock = asyncio.Lock()
        self.failures: dict[str, SetupError] = {}


class EnvironmentCache:
    """Test environments by key. `notify` receives a line of text before each setup run."""

    def __init__(
        self,
        base_env: TestEnvironment,
        setup_command: str | None,
        directory: str,
        log_dir: str,
        notify: Callable[[str], None] = lambda _message: None,
    ) -> None:
        build_cache = BuildCache(os.path.join(directory, _BUILD_CACHE_DIR))
        self.base_env = msgspec.structs.replace(base_env, build_cache=build_cache)
        self.setup_command = setup_command
        self.is_clean = False
        """Whether setups and tests do without the user's ignored code."""
        self.installs_everything = False
        """Whether `force_locked_installs` has made up for packages that the user lacks."""
        self.run_cache: RunCache | None = None
        """The finished test runs in these environments. Only a worker reuses them."""
        self.checked_targets: set[str] = set()
        """The commits on which the services have been seen to start."""
        self.provisional: ProvisionalSetups | None = None
        """Where the setups run instead of `directory`, which then has only their records."""
        self.is_setup_own = True
        """False if an agent has written the command, which then counts as a candidate's code."""
        self._probed: set[tuple[str, str | None]] = set()
        """The commits and commands whose hosts `_learn_hosts` has looked for."""
        self._probe_lock = asyncio.Lock()
        self._directory = directory
        self._scratch = ScratchDir(base_env.sandbox.runs_dir)
        self.shared_checkout = SharedCheckout(self._scratch)
        self._log_dir = log_dir
        self._notify = notify
        self.on_setup_start: Callable[[str], object] = lambda _command: None
        """Gets each setup command when it starts."""
        self._planner = SetupPlanner(base_env.repository, setup_command, base_env.environ)
        sandbox_kind = f"{base_env.sandbox.name}-{base_env.sandbox.supports_overlays}"
        self._sandbox = "\0".join((sandbox_kind, *base_env.sandbox.env_key))
        self._shared_states = weakref.WeakValueDictionary[str, _SharedSetupState]()

    @property
    def target(self) -> str | None:
        """A commit that no candidate controls. Checkouts and failed setups are compared with it."""
        return self.base_env.target.commit

    @target.setter
    def target(self, commit: str | None) -> None:
        target = msgspec.structs.replace(self.base_env.target, commit=commit)
        self.base_env = msgspec.structs.replace(self.base_env, target=target)

    def trust_commit(self, commit: str) -> None:
        """Treat `commit` as the user's own code, whose setup may reach any public host.

        Unlike `target`, it must not contain a candidate that has yet to land.
        """
        self.base_env = msgspec.structs.replace(self.base_env, own_commit=commit)

    def without_ignored_code(self) -> EnvironmentCache:
        """Return a view of this cache whose setups start without the user's ignored code."""
        view = copy.copy(self)
        view.is_clean = True
        return view

    def can_replace_ignored_code(self, commit: str) -> bool:
        """Return whether the user has ignored code, and `commit` a setup or a locked install."""
        return self._planner.plan_clean_setup(commit) is not None

    def _plan_setup(self, commit: str) -> SetupPlan:
        plan = self._planner.plan_clean_setup(commit) if self.is_clean else None
        if plan is None:
            return self._planner.plan_setup(commit)
        if plan.base_key and (earlier := self._read_record(plan.base_key)):
            return self._planner.plan_clean_setup(commit, earlier.schemas) or plan
        return plan

    def explain_repeated_setups(self, commit: str) -> str:
        """Return why changes that leave the dependencies alone would repeat the setup, or "".

        This relies on what the setup of `commit` has read, if it has run.
        """
        record = self._read_record(self.compute_key(commit))
        return self._planner.explain_repeats(commit, record.schemas if record else ())

    def compute_key(self, commit: str) -> str:
        """Return the key of the commit's environment. Equal keys share one environment."""
        return self._plan_setup(commit).key

    async def prepare(self, commit: str) -> TestEnvironment:
        """Return the commit's environment, setting it up if necessary. Raise `SetupError`."""
        plan = await asyncio.to_thread(self._plan_setup, commit)
        if plan.command is None:
            return self.base_env
        shared_state = self._shared_states.setdefault(plan.key, _SharedSetupState())
        earlier_failure = shared_state.failures.get(commit)
        async with shared_state.lock:
            # Share a failure only with callers that waited for it, and only for the same commit:
            # the network may be back by now, and another commit's code may have caused it.
            failure = shared_state.failures.get(commit)
            if failure is not None and failure is not earlier_failure:
                raise failure
            # The run that this one waited for may have shown that fewer files matter.
            plan = await asyncio.to_thread(self._plan_setup, commit)
            try:
                prepared = self._find_finished_setup(plan.key) or await self._run_setup_with_retry(
                    plan, commit
                )
            except SetupError as error:
                shared_state.failures[commit] = error
                raise
        return msgspec.structs.replace(self.base_env, prepared=prepared)

    def find_prepared(self, commit: str) -> TestEnvironment:
        """Return the commit's environment, without a setup unless that has already succeeded."""
        prepared = self._find_finished_setup(self.compute_key(commit))
        return msgspec.structs.replace(self.base_env, prepared=prepared)

    @contextlib.asynccontextmanager
    async def prepare_layered(self, commit: str) -> AsyncIterator[TestEnvironment]:
        """Yield the commit's environment, with the shared checkout if it has the target's setup."""
        env = await self.prepare(commit)
        target = self.target
        plan = await asyncio.to_thread(self._plan_setup, target or commit)
        if target is None or plan.key != self.compute_key(commit):
            yield env
            return
        async with self.shared_checkout.use(env, target) as layered:
            yield layered

    async def prepare_baseline(self, commit: str) -> TestEnvironment:
        """Return the environment for the baseline, whose compiled dependencies later runs reuse.

        No code of a candidate and no hidden test may run in it. Raise `SetupError`.
        """
        self.target = commit
        build_cache = BuildCache(os.path.join(self._directory, _BUILD_CACHE_DIR), is_writable=True)
        return msgspec.structs.replace(await self.prepare(commit), build_cache=build_cache)

    async def invalidate_environment(self, commit: str) -> None:
        """Make the next `prepare` set up from scratch. Running tests keep their environment."""
        key = await asyncio.to_thread(self.compute_key, commit)
        remove_if_present(self._get_record_path(key))

    def force_locked_installs(self, commit: str) -> bool:
        """Run locked installs from now on even if the user's checkout lists the same dependencies.

        Return whether that changes the environment of `commit`.
        """
        before = self.compute_key(commit)
        self._planner.force_locked_installs()
        has_changed = self.compute_key(commit) != before
        self.installs_everything |= has_changed
        return has_changed

    def describe_missing_setup(
        self, commit: str, among: Container[str] | None = None, commands: Sequence[str] = ()
    ) -> str:
        """Return a sentence about changed dependencies that nothing installs, or "".

        With `among`, only those files are considered. `commands` are the test commands.
        """
        plan = self._plan_setup(commit)
        paths = [
            path
            for path in plan.uninstalled
            if (among is None or path in among)
            and not self._planner.is_already_installed(commit, path, commands)
        ]
        if not paths:
            return ""
        needs = f"`{plan.missing_installer}` on PATH, or " if plan.missing_installer else ""
        return (
            f"The dependencies in {format_first_path_and_count(paths)} changed and were not "
            f"installed, so this task needs {needs}a setup command: --setup CMD."
        )

    def is_installer_missing(self, commit: str) -> bool:
        """Return whether this machine lacks the program that installs a changed dependency."""
        return bool(self._plan_setup(commit).missing_installer)

    async def remove_unused(self, keep: Iterable[str]) -> None:
        """Delete all environments but those of the commits in `keep`. Nothing may be using them."""
        commits = tuple(keep)
        views = (self, self.without_ignored_code())
        plans = await asyncio.to_thread(
            lambda: [view._plan_setup(commit) for view in views for commit in commits]  # noqa: SLF001
        )
        keys = {key for plan in plans for key in (plan.key, plan.base_key)}
        records = (read_cache_file(self._get_record_path(p.key), _FinishedSetup) for p in plans)
        current_dirs = {record.directory for record in records if record}
        unused = []
        for name in self._list_settled_names():
            match = _ENTRY_NAME.fullmatch(name)
            shared_state = self._shared_states.get(match[1]) if match else None
            if match is None or (shared_state is not None and shared_state.lock.locked()):
                continue
            path = os.path.join(self._directory, name)
            if name.endswith(".json"):
                if match[1] not in keys:
                    os.remove(path)
            elif name not in current_dirs:
                unused.append(path)
        for path in unused:  # removing installed packages can take minutes
            await asyncio.to_thread(process.kill_orphans, os.path.join(path, "run.process"))
            await asyncio.to_thread(self._scratch.discard, path)

    def _list_settled_names(self) -> list[str]:
        """Return the names in the directory, or none while it has `ProvisionalSetups`."""
        try:
            descriptor = os.open(self._directory, os.O_RDONLY)
        except FileNotFoundError:
            return []
        try:
            return sorted(os.listdir(self._directory)) if try_lock(descriptor) else []
        finally:
            os.close(descriptor)

    @property
    def _setups_dir(self) -> str:
        return self.provisional.directory if self.provisional else self._directory

    def _get_record_path(self, key: str) -> str:
        return os.path.join(self._directory, f"env-{key}.json")

    def _read_record(self, key: str) -> _FinishedSetup | None:
        record = read_cache_file(self._get_record_path(key), _FinishedSetup)
        return record if record and record.sandbox == self._sandbox else None

    def _find_finished_setup(self, key: str) -> Worktree | None:
        record = self._read_record(key)
        if record is None:
            return None
        directory = os.path.join(self._setups_dir, record.directory, "run")
        tree = Worktree(run_dir=directory, base=record.commit)
        return tree if os.path.exists(tree.initial_index_path) else None

    async def _run_setup_with_retry(self, plan: SetupPlan, commit: str) -> Worktree:
        """Run the setup, and retry once if it fails, because networks are unreliable."""
        for _ in range(SETUP_ATTEMPTS - 1):
            with contextlib.suppress(SetupError):  # the last attempt reports it
                return await self._run_and_record_setup(plan, commit)
        try:
            return await self._run_and_record_setup(plan, commit)
        except SetupError as error:
            self._report_denied(error.denied_hosts)
            error.is_machine_fault = await self._does_target_fail_alike(plan, commit, error)
            raise

    async def _does_target_fail_alike(
        self, plan: SetupPlan, commit: str, error: SetupError
    ) -> bool:
        """Return whether the command that raised `error` on `commit` does so on the target too."""
        if self.target is None or self.target == commit:
            return self.target == commit and error.blocker is not None
        target_plan = await asyncio.to_thread(self._plan_setup, self.target)
        if error.blocker is None and target_plan.command != plan.command:
            return False  # that command may never have worked on the target
        try:
            # With what the user has downloaded, the target would not need the network.
            is_cold = error.blocker == _UNREACHABLE
            run = await self._run_setup(plan, self.target, is_cold=is_cold)
        except SetupError as target_error:
            return target_error.blocker == error.blocker
        await _discard(run)
        return False

    def _report_denied(self, denied_hosts: Sequence[str]) -> None:
        if denied_hosts:
            self.base_env.on_denied(denied_hosts)

    def _open_setup_hosts(self, own_commit: str) -> SetupHosts:
        plan = self._planner.plan_setup(own_commit) if own_commit else None
        # Without a setup of its own, a commit's key does not depend on its dependencies.
        key = plan.key if plan and plan.command else own_commit
        return SetupHosts(self.base_env.repository, own_commit, key)

    async def _run_setup_with_own_hosts(self, plan: SetupPlan, commit: str) -> _SetupRun:
        """Run the setup, and repeat it if it was denied a host that the user's own code uses."""
        try:
            run = await self._run_setup(plan, commit)
        except SetupError as error:
            if not await self._learn_hosts(plan, commit, error.denied_hosts):
                raise
        else:
            # An installer carries on when the download of an optional package fails.
            if not await self._learn_hosts(plan, commit, run.denied_hosts):
                return run
            await _discard(run)
        return await self._run_setup(plan, commit)

    async def _learn_hosts(self, plan: SetupPlan, commit: str, denied: Sequence[str]) -> bool:
        """Return whether the user's own commit uses one of the hosts `denied` to `commit`.

        Its setup may never have run in this clone, or may have found everything in the user's
        caches. So the command of `plan` runs there once without them.
        """
        own = self.base_env.own_commit
        if not (denied and own and self.is_setup_own) or commit == own:
            return False
        own_hosts = await asyncio.to_thread(self._open_setup_hosts, own)
        async with self._probe_lock:
            if not own_hosts.has_used_any(denied) and (own, plan.command) not in self._probed:
                with contextlib.suppress(SetupError):  # the hosts up to the failure still count
                    await _discard(await self._run_setup(plan, own, is_cold=True, own=own))
                self._probed.add((own, plan.command))
        return own_hosts.has_used_any(denied)

    async def _run_setup(
        self, plan: SetupPlan, commit: str, *, is_cold: bool = False, own: str = ""
    ) -> _SetupRun:
        """Run the setup on `commit`. If `is_cold`, it gets none of the user's packages.

        `own` is the user's own commit, for a caller that must not see the target move.
        """
        own = own or self.base_env.own_commit
        is_own_code = self.is_setup_own and commit == own
        own_hosts = await asyncio.to_thread(self._open_setup_hosts, own)
        allowed = await asyncio.to_thread(own_hosts.build_allow_list, is_own_code=is_own_code)
        command, hidden = plan.command or "", plan.withheld
        for dir_path in (self._directory, self._setups_dir, self._log_dir):
            os.makedirs(dir_path, exist_ok=True)
        suffix = "-clean" if self.is_clean else ""
        log = os.path.join(self._log_dir, f"set-up-{commit[:12]}{suffix}.log")
        tag = self.provisional.tag if self.provisional else ""
        directory = tempfile.mkdtemp(prefix=f"env-{plan.key}-{tag}", dir=self._setups_dir)
        sandbox = self.base_env.sandbox.with_registry_credentials()
        if is_cold:
            policy = msgspec.structs.replace(sandbox.policy, withholds_caches=True)
            sandbox = sandbox.with_policy(policy)
            paths = await asyncio.to_thread(mounts.list_provisionable_paths, sandbox.repository)
            root = sandbox.repository.work_tree or ""
            hidden += tuple(path for path in paths if is_package_environment(f"{root}/{path}"))
        env = msgspec.structs.replace(self.base_env, sandbox=sandbox, prepared=None)
        self._notify(f"running {command}")
        self.on_setup_start(command)
        tree = await runner.check_out_commit(
            env, os.path.join(directory, "run"), commit, withheld=hidden
        )
        with NetworkGateway() as gateway:
            process_end, read = await run_setup_command(
                env, tree, command, log, SETUP_TIMEOUT_S, gateway, allowed
            )
        if is_own_code:
            own_hosts.add_used(gateway.unlisted_hosts)
        if process_end.exit:
            await asyncio.to_thread(gateway.record_refused_ports, log)
            await asyncio.to_thread(_remove_environment, directory)
            raise SetupError(
                command,
                process_end.exit,
                log,
                sandbox,
                timed_out=process_end.timed_out,
                denied_hosts=gateway.denied_hosts,
            )
        return _SetupRun(tree, read, gateway.denied_hosts)

    async def _run_and_record_setup(self, plan: SetupPlan, commit: str) -> Worktree:
        """Run the setup on `commit`, make it the environment of that commit, and return it."""
        run = await self._run_setup_with_own_hosts(plan, commit)
        self._report_denied(run.denied_hosts)
        tree, read = run.tree, run.read
        earlier = self._read_record(plan.base_key) if plan.base_key else None
        schemas = None
        if read is not None:
            # A candidate whose generator reads less must not hide a schema from later changes.
            read |= {*(earlier.schemas or ())} if earlier else set()
            command = plan.command or ""
            schemas = await asyncio.to_thread(self._planner.select_schemas, commit, command, read)
        directory = os.path.basename(os.path.dirname(tree.run_dir))
        record = _FinishedSetup(
            directory=directory, commit=tree.base, sandbox=self._sandbox, schemas=schemas
        )
        if plan.base_key:
            write_cache_file(self._get_record_path(plan.base_key), msgspec.json.encode(record))
            plan = await asyncio.to_thread(self._plan_setup, commit)
        write_cache_file(self._get_record_path(plan.key), msgspec.json.encode(record))
        if plan.base_key and not earlier and (reason := self.explain_repeated_setups(commit)):
            self._notify(reason)
        return tree


async def _discard(run: _SetupRun) -> None:
    await asyncio.to_thread(_remove_environment, os.path.dirname(run.tree.run_dir))


def _remove_environment(directory: str) -> None:
    process.kill_orphans(os.path.join(directory, "run.process"))
    run_dirs.remove_run_dir(directory)
