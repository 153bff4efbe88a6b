"""`--verbose` and WAGGLE_VERBOSE: a debug log on stderr, with credentials redacted.

Child processes are logged from Python's `subprocess.Popen` audit event, so no caller can forget to
log one. Their environment is never logged.
"""

from __future__ import annotations

import logging
import os
import re
import shlex
import sys
from collections.abc import Iterable, Mapping, Sequence
from functools import cache
from typing import Any

from waggle.base.utils.debug import is_debug_enabled, log_debug, set_debug_logger
from waggle.base.utils.text import replace_control_chars

REDACTED = "***"
ARGUMENT_CHARS_MAX = 1_000
"""A longer argument, such as an agent's prompt, is truncated."""
SECRET_CHARS_MIN = 6
"""A shorter value is a setting such as `1` or `true`, which would match all over the log."""
_SECRET_NAME = r"key|token|secret|passw|passphrase|credential|auth(?!or_)|cookie|_headers"  # noqa: S105
_VALUE = r"""(?:"[^"]*"|'[^']*'|\S+)"""
_CREDENTIAL_PATTERNS = (
    re.compile(r"(://)\S*(?=@)"),  # the user and password of a URL
    re.compile(r"(://[^\s?]*\?)\S+"),  # the query of a URL, which may hold a token
    re.compile(r"(?i)((?:authorization|extraheader)\s*[:=]\s*).+"),
    re.compile(rf"(?<![\w-])([A-Z_][A-Z0-9_]*=){_VALUE}"),  # an environment variable
    re.compile(rf"(?i)((?:{_SECRET_NAME})[\w.-]{{0,40}}=){_VALUE}"),
)
_COMPONENTS = {"git": "git", "bwrap": "sandbox", "unshare": "sandbox"}
"""The log component of a program. All others are logged as `process`."""


class _StderrHandler(logging.Handler):
    """Writes to the current `sys.stderr`, which a race's live table replaces while it is shown."""

    def emit(self, record: logging.LogRecord) -> None:
        line = self.format(record)
        if record.name.rpartition(".")[2] not in {*_COMPONENTS.values(), "process"}:
            # A command line is redacted before it is quoted; see `format_command`.
            line = redact_text(line, list_secret_values(os.environ))
        try:
            sys.stderr.write(replace_control_chars(line.replace("\n", "\\n")) + "\n")
            sys.stderr.flush()
        except OSError:
            return  # a closed or full stderr must not fail the command that is being logged


def enable_debug_log() -> None:
    """Log child processes and scheduling decisions to stderr from now on."""
    set_debug_logger(_configure_logger())


@cache
def _configure_logger() -> logging.Logger:
    handler = _StderrHandler()
    handler.setFormatter(
        logging.Formatter("%(asctime)s.%(msecs)03d %(name)s: %(message)s", "%H:%M:%S")
    )
    logger = logging.getLogger("waggle")
    logger.addHandler(handler)
    logger.setLevel(logging.DEBUG)
    logger.propagate = False
    sys.addaudithook(_log_child_process)
    return logger


def _log_child_process(event: str, details: tuple[Any, ...]) -> None:
    if event != "subprocess.Popen" or not is_debug_enabled():
        return
    executable, arguments, cwd, environ = details
    argv = [arguments] if isinstance(arguments, str | bytes) else arguments
    child_environ = {os.fsdecode(name): os.fsdecode(text) for name, text in (environ or {}).items()}
    secrets = [*list_secret_values(os.environ), *list_secret_values(child_environ)]
    command = format_command([*map(os.fsdecode, argv)], secrets)
    component = _COMPONENTS.get(os.path.basename(os.fsdecode(executable)), "process")
    log_debug(component, f"{command}  (in {os.fsdecode(cwd)})" if cwd else command)


def list_secret_values(environ: Mapping[str, str]) -> list[str]:
    """Return the values of the variables in `environ` whose names suggest a credential."""
    return [
        value
        for name, value in environ.items()
        if len(value) >= SECRET_CHARS_MIN and re.search(_SECRET_NAME, name, re.IGNORECASE)
    ]


def redact_text(text: str, secrets: Iterable[str]) -> str:
    """Hide `secrets`, credentials in URLs and headers, and the values of `NAME=value`."""
    for secret in sorted(secrets, key=len, reverse=True):  # one may contain another
        text = text.replace(secret, REDACTED)
    for pattern in _CREDENTIAL_PATTERNS:
        text = pattern.sub(rf"\1{REDACTED}", text)
    return text


def format_command(argv: Sequence[str], secrets: Sequence[str]) -> str:
    """Return `argv` as a shell command line with its credentials redacted."""
    quoted = []
    for index, argument in enumerate(argv):
        previous = argv[index - 1] if index else ""
        is_secret = (index >= 2 and argv[index - 2] == "--setenv") or re.fullmatch(
            rf"--[\w-]*(?:{_SECRET_NAME}|password)", previous
        )
        text = REDACTED if is_secret else redact_text(argument, secrets)
        is_long = len(text) > ARGUMENT_CHARS_MAX
        quoted.append(shlex.quote(f"{text[:ARGUMENT_CHARS_MAX]}..." if is_long else text))
    # The settings before `--git-dir` are the same for every git command, and would bury the rest.
    locations = [index for index, argument in enumerate(argv) if argument.startswith("--git-dir=")]
    if locations and list(argv[:2]) == ["git", "-c"]:
        del quoted[1 : locations[0]]
    return " ".join(quoted)
