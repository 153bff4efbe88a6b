"""Run a command as an effect, in a process that outlives the caller.

An agent's tool call can time out after a minute, a terminal can be closed, and a login session can
end. The command keeps running, and the next call with the same key gets its outcome. A runner
process in its own session therefore locks the effect's directory, and the caller only streams the
output. The command inherits the lock, so it stays locked if only the runner is killed.

The runner is a new interpreter, because a fork without exec is unsafe on macOS and with threads. It
reads its job from stdin and writes reports to stdout. See command_input.py for the command's input.
"""

from __future__ import annotations

import json
import os
import selectors
import subprocess
import sys
import time
import traceback
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from functools import partial
from typing import IO, NoReturn

import msgspec
from msgspec import Struct

from waggle.base.errors import BusyError, UnknownOutcomeError, WaggleError
from waggle.base.unexpected import wrap_unexpected_error
from waggle.base.utils.keep_awake import keep_awake
from waggle.base.utils.parsing import decode_json, prepare_type
from waggle.base.utils.polling import iter_poll_intervals
from waggle.base.utils.process import defer_forks, run_process, terminate_process, watch_exit
from waggle.base.utils.shared_input import InputMode
from waggle.base.utils.signals import reset_signals_for_children
from waggle.core.ledger import effects
from waggle.core.ledger.base import Ledger, to_not_run_error
from waggle.core.ledger.command_input import (
    CHUNK_BYTES,
    STATE_FILE,
    CommandInput,
    InputGuard,
    InputSupplier,
)
from waggle.core.ledger.effects import Effect
from waggle.core.ledger.once import EffectDirectory, OnceRequest
from waggle.core.log.format.device_labels import format_device
from waggle.core.log.space import LocalSpace
from waggle.core.state.effects import MESSAGE_CHARS_MAX, OUT_CHARS_MAX, EffectOutcome

OutputCallback = Callable[[int, bytes], None]
"""Receives the command's output with its stream number: 1 for stdout, 2 for stderr."""
RUNNER_MODULE = "waggle.interfaces.cli.effect_runner"
"""The runner's main module, which passes `serve_job` a way to open the space."""


class CommandJob(Struct, frozen=True, kw_only=True):
    """Everything that the runner needs to run a command as an effect."""

    request: OnceRequest
    argv: tuple[str, ...]
    cwd: str
    environ: dict[str, str]
    space: str
    probe: str | None = None
    """A shell command that exits with 0 if the effect has happened, and with 1 if it has not."""
    input: CommandInput | None = None


class EffectCommandResult(Struct, frozen=True, kw_only=True):
    """The outcome of running a command as an effect."""

    effect: Effect
    ran_now: bool
    """Whether this call or a concurrent one ran the command. If not, the outcome is a recorded one.
    """
    ledger_warning: str = ""
    """Why the outcome is not in the ledger yet."""
    input_warning: str = ""
    """Why the command or its caller may have missed some of the standard input."""
    answer_warning: str = ""
    """Which decisions on the answers that it has acted on are ignored on this device."""


class _RunnerReport(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A message from the runner to its caller: where the output is, a start, or the outcome."""

    follow: str = ""
    pid: int = 0
    """The command's process id, if this runner has started it."""
    ran: EffectCommandResult | None = None
    error: tuple[str, str, str] | None = None


def run_command_once(
    job: CommandJob,
    on_output: OutputCallback,
    runner_module: str = RUNNER_MODULE,
    *,
    stdin_fd: int | None = None,
    input_mode: InputMode = "auto",
) -> EffectCommandResult:
    """Run a command at most once across all devices, or return its recorded outcome.

    The command reads from `stdin_fd`, if given. Raises the same errors as `EffectDirectory.begin`.
    """
    try:
        supplier = InputSupplier(stdin_fd, input_mode)
    except OSError as error:
        raise WaggleError(
            "not_run",
            f"cannot pass on the standard input: {error.strerror}; nothing was run",
            "If the command needs no input, pass --no-stdin.",
        ) from error
    with closing(supplier):
        job = msgspec.structs.replace(job, input=supplier.input)
        runner = _start_runner(job, runner_module)
        supplier.close_runner_fds()
        return _wait_for_runner(job, runner, on_output, supplier)


# --- caller ----------------------------------------------------------------------------------


def _wait_for_runner(
    job: CommandJob,
    runner: subprocess.Popen[bytes],
    on_output: OutputCallback,
    supplier: InputSupplier,
) -> EffectCommandResult:
    assert runner.stdout is not None  # noqa: S101 - a pipe was requested
    exited = watch_exit(runner)
    try:
        result = _follow_runner(runner.stdout.fileno(), on_output, supplier)
    except WaggleError:
        exited.wait()
        raise
    except KeyboardInterrupt:
        raise WaggleError(
            "interrupted",
            f"you stopped waiting for {job.request.key}, but its command keeps running in the "
            "background",
            "Run the same command again to see its outcome. `waggle effects` lists running "
            f"effects.{supplier.describe_lost_terminal()}",
        ) from None
    finally:
        runner.stdout.close()
    exited.wait()
    return result


def _start_runner(job: CommandJob, runner_module: str) -> subprocess.Popen[bytes]:
    """Start the runner in its own session and send it `job`. Raise `not_run` if it cannot start."""
    # msgspec rejects the surrogates that stand for bytes that are not UTF-8.
    message = json.dumps(msgspec.to_builtins(job)).encode()
    try:
        with defer_forks():
            runner = subprocess.Popen(
                [sys.executable, "-P", "-X", "utf8", "-m", runner_module],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.DEVNULL,
                start_new_session=True,
                pass_fds=job.input.list_fds() if job.input else (),
            )
            assert runner.stdin is not None  # noqa: S101 - a pipe was requested
            with runner.stdin:
                runner.stdin.write(message)
    except OSError as error:
        raise WaggleError(
            "not_run",
            f"cannot start the runner process: {error.strerror}; nothing was run",
            "Repeat the command.",
        ) from error
    return runner


def _wait_until_readable(fd: int, timeout_s: float) -> bool:
    with selectors.DefaultSelector() as selector:
        selector.register(fd, selectors.EVENT_READ)
        return bool(selector.select(timeout_s))


def _follow_runner(
    read_fd: int, on_output: OutputCallback, supplier: InputSupplier
) -> EffectCommandResult:
    """Forward the command's output until the runner reports the outcome."""
    streams: Iterator[bool] = iter(())
    buffer = b""
    intervals = iter_poll_intervals()
    while True:
        supplier.poll()
        is_ready = _wait_until_readable(read_fd, next(intervals))
        if next(streams, False) or is_ready:
            intervals = iter_poll_intervals()
        if not is_ready:
            continue
        chunk = os.read(read_fd, CHUNK_BYTES)
        buffer += chunk
        if not chunk:
            raise UnknownOutcomeError(
                "undecided",
                "the process that watched the command was killed, so the command's outcome is not "
                "known yet",
                "Repeat the same `waggle once` command. It checks what happened and never runs "
                "anything twice.",
            )
        *lines, buffer = buffer.split(b"\n")
        for line in lines:
            report = decode_json(line, _RunnerReport)
            if report.follow:
                streams = _tail_output(report.follow, on_output)
            supplier.command_pid = report.pid or supplier.command_pid
            if report.error:
                raise _build_runner_error(report.error, has_launched=bool(supplier.command_pid))
            if report.ran:
                next(streams, None)
                if not report.ran.ran_now:
                    on_output(1, report.ran.effect.out.encode())
                return report.ran


def _build_runner_error(reported: tuple[str, str, str], *, has_launched: bool) -> WaggleError:
    """Return the error that the runner has `reported`. After the launch, any leaves a doubt."""
    code, message, next_step = reported
    if has_launched:
        return UnknownOutcomeError("undecided", message, next_step)
    return WaggleError(code, message, next_step)


def _tail_output(output_prefix: str, on_output: OutputCallback) -> Iterator[bool]:
    """Forward new output each time the generator is advanced, and yield whether there was any."""
    with (
        suppress(FileNotFoundError),  # a later attempt has removed the files
        open(f"{output_prefix}.out", "rb") as out,
        open(f"{output_prefix}.err", "rb") as err,
    ):
        while True:
            has_output = False
            for stream_number, file in ((1, out), (2, err)):
                while chunk := file.read(CHUNK_BYTES):
                    on_output(stream_number, chunk)
                    has_output = True
            yield has_output


# --- runner ----------------------------------------------------------------------------------


def serve_job(open_space: Callable[[CommandJob], tuple[LocalSpace, Ledger]]) -> NoReturn:
    """Act as the runner process: read a job, run it in the space from `open_space`, and exit."""
    report_fd = os.dup(sys.stdout.fileno())

    def send_report(report: _RunnerReport) -> None:
        with suppress(BrokenPipeError):  # the caller has exited, but the command continues
            os.write(report_fd, msgspec.json.encode(report) + b"\n")

    try:
        os.dup2(sys.stderr.fileno(), sys.stdout.fileno())  # only reports may reach the caller
        reset_signals_for_children()
        job = msgspec.convert(json.load(sys.stdin.buffer), prepare_type(CommandJob))
        os.chdir(job.cwd)
        result = _run_or_follow_attempt(*open_space(job), job, send_report)
        send_report(_RunnerReport(ran=result))
    except WaggleError as error:
        send_report(_RunnerReport(error=(error.code, error.message, error.next_step)))
    except BaseException as error:  # noqa: BLE001 - no caller in this process would see it
        internal_error = wrap_unexpected_error(
            error, f"Please report it and include this traceback:\n{traceback.format_exc()}"
        )
        send_report(
            _RunnerReport(
                error=(internal_error.code, internal_error.message, internal_error.next_step)
            )
        )
    finally:
        os._exit(0)


def _probe_whether_effect_happened(probe: str, job: CommandJob) -> bool | None:
    """Return whether the effect happened according to `probe`; None if the probe itself failed."""
    argv = ("sh", "-c", probe)  # the user's own command line, unchanged
    status = run_process(argv, cwd=job.cwd, environ=job.environ).status
    if status == 0:
        return True
    if status == 1:
        return False
    return None


def _run_or_follow_attempt(
    space: LocalSpace,
    ledger: Ledger,
    job: CommandJob,
    send_report: Callable[[_RunnerReport], None],
) -> EffectCommandResult:
    effect_dir = EffectDirectory(space, ledger, job.request.key)
    guard = InputGuard(job.input, effect_dir.get_path(STATE_FILE))
    probe = partial(_probe_whether_effect_happened, job.probe, job) if job.probe else None
    warnings: list[str] = []
    request = msgspec.structs.replace(
        job.request, probe=probe, check_start=guard.require_intact, warn=warnings.append
    )
    followed_run = ""
    intervals = iter_poll_intervals()
    while True:
        try:
            with effect_dir.acquire():
                effect = _begin_attempt(effect_dir, request)
                if effect.state != "running":
                    if followed_run:
                        return EffectCommandResult(effect=effect, ran_now=True)
                    return _replay_recorded_result(effect_dir, effect, send_report)
                effect_dir.mark_launched(effect)
                guard.record_launch()
                result = _execute_attempt(
                    effect_dir, space.runtime.now_ms, effect, job, guard, send_report
                )
                return msgspec.structs.replace(result, answer_warning=next(iter(warnings), ""))
        except BusyError:
            # Another call on this device is running the effect, so share its outcome.
            run = effect_dir.find_running_attempt_id()
            if run is not None and run != followed_run:
                followed_run = run
                send_report(_RunnerReport(follow=effect_dir.get_path(run)))
        time.sleep(next(intervals))


def _replay_recorded_result(
    effect_dir: EffectDirectory, effect: Effect, send_report: Callable[[_RunnerReport], None]
) -> EffectCommandResult:
    """Return the result of a finished effect, or raise `not_found` if its output is not here."""
    if effect.kept:
        output_prefix = effect_dir.get_path(effect.run)
        if not os.path.exists(f"{output_prefix}.out"):
            raise WaggleError(
                "not_found",
                f"the effect is done, but its output is only on device "
                f"{format_device(effect.runner)} "
                "because it is long or looks like a secret",
                "Run the same command on that device to see the output. The effect will not run "
                "again.",
            )
        send_report(_RunnerReport(follow=output_prefix))
    return EffectCommandResult(effect=effect, ran_now=False)


def _begin_attempt(effect_dir: EffectDirectory, request: OnceRequest) -> Effect:
    """Begin an attempt. If this raises, the command was not run."""
    try:
        return effect_dir.begin(request)
    except WaggleError as error:
        if error.code in {"undecided", "invalid", "not_run"}:
            raise
        raise to_not_run_error(error) from error


def _execute_attempt(
    effect_dir: EffectDirectory,
    now_ms: Callable[[], int],
    effect: Effect,
    job: CommandJob,
    guard: InputGuard,
    send_report: Callable[[_RunnerReport], None],
) -> EffectCommandResult:
    output_prefix = effect_dir.get_path(effect.run)
    with open(f"{output_prefix}.out", "w+b") as out, open(f"{output_prefix}.err", "w+b") as err:
        send_report(_RunnerReport(follow=output_prefix))
        status, doubt_reason = _spawn_and_wait(
            effect_dir, job, guard, effect, (out, err), send_report
        )
        input_warning = guard.finish()
        stdout_tail = read_tail(out, OUT_CHARS_MAX + 1)
        is_too_long = len(stdout_tail) > OUT_CHARS_MAX
        state = effects.classify_exit_status(status)
        if doubt_reason:
            state = "in doubt"
        outcome = EffectOutcome(
            state=state,
            ended_ms=now_ms(),
            exit=status,
            out="" if is_too_long else stdout_tail,
            kept=is_too_long,
            said=doubt_reason or read_tail(err, MESSAGE_CHARS_MAX),
        )
    finished, ledger_warning = effect_dir.finish(effect, outcome, job.request.by)
    return EffectCommandResult(
        effect=finished, ran_now=True, ledger_warning=ledger_warning, input_warning=input_warning
    )


def _spawn_and_wait(
    effect_dir: EffectDirectory,
    job: CommandJob,
    guard: InputGuard,
    effect: Effect,
    output_files: tuple[IO[bytes], IO[bytes]],
    send_report: Callable[[_RunnerReport], None],
) -> tuple[int, str]:
    """Run the command and return its exit status and the reason its outcome is in doubt, if any."""
    request = job.request
    argv = job.argv
    out, err = output_files
    effect_env = {"WAGGLE_KEY": request.key, "WAGGLE_ATTEMPT": str(effect.attempt)}
    inherited_fds = []
    if effect_dir.lock_fd is not None:  # it stays locked if only the runner is killed
        inherited_fds.append(effect_dir.lock_fd)
    try:
        process = subprocess.Popen(
            argv,
            env={**job.environ, **effect_env},
            stdin=guard.fd,
            stdout=out,
            stderr=err,
            process_group=0,
            pass_fds=inherited_fds,
        )
    except OSError as error:
        err.write(f"cannot start {argv[0]}: {error.strerror}\n".encode())
        err.flush()
        return effects.EXIT_NOTHING_HAPPENED, ""
    send_report(_RunnerReport(pid=process.pid))
    with keep_awake():
        has_exited = watch_exit(process).wait(request.limit_s or None)
    if not has_exited:
        terminate_process(process, is_group_leader=True)
        return process.returncode, f"it timed out after {request.limit_s:g} s"
    if process.returncode == 0 and guard.was_cut_off():
        return 0, "its caller was stopped before its input ended, so the input may be incomplete"
    return process.returncode, ""


def read_tail(file: IO[bytes], size: int) -> str:
    """Return the last `size` bytes of `file` as text."""
    length = file.seek(0, os.SEEK_END)
    file.seek(max(0, length - size))
    return file.read().decode(errors="replace")[-size:]
