"""A stand-in for macOS's `sandbox-exec` on Linux.

    python sandbox_exec.py -p PROFILE [-DNAME=VALUE ...] -- COMMAND ...

It rejects any profile outside the part of the language that waggle uses. It enforces the rules for
reading and writing files with Landlock, and those for connections with a seccomp listener. Like
Seatbelt it uses no namespaces, moves no path and refuses to nest.

It does not show that Apple's parser accepts a profile, or that a program on macOS can live with it.
Rules for Mach services, sysctls, IPC, metadata, listening and unconnected datagrams are only
parsed. A directory that contains a denied path cannot be listed or get new entries.
"""

from __future__ import annotations

import array
import contextlib
import ctypes
import errno
import fcntl
import os
import re
import signal
import socket
import struct
import sys
import threading
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple, NoReturn, TypeAlias

EXIT_INVALID_PROFILE, EXIT_NOT_APPLIED = 65, 71
NESTING_VARIABLE = "SANDBOX_EXEC_STAND_IN"

Expression: TypeAlias = "str | list[Expression]"
_TOKEN = re.compile(r'\s*([()]|#?"[^"\\\n]*"|[\w*-]+)')
_PATH_FILTERS = {"literal", "subpath", "regex", "vnode-type", "extension"}
_FILTERS_BY_OPERATION: Mapping[str, set[str]] = {
    **{name: set() for name in ("default", "process-fork", "process-exec", "pseudo-tty")},
    **{name: set() for name in ("ipc-posix-sem", "ipc-posix-shm", "file-map-executable")},
    **{name: set() for name in ("ipc-sysv-sem", "ipc-sysv-shm")},
    **{name: {"target"} for name in ("signal", "process-info*")},
    **{name: {"sysctl-name", "sysctl-name-prefix"} for name in ("sysctl-read", "sysctl-write")},
    **dict.fromkeys(("file-read*", "file-write*", "file-ioctl"), _PATH_FILTERS),
    **dict.fromkeys(("file-read-metadata", "file-write-unlink"), _PATH_FILTERS),
    **{name: {"local", "literal", "subpath"} for name in ("network-bind", "network-inbound")},
    "network-outbound": {"remote", "literal", "subpath"},
    "mach-lookup": {"global-name"},
    "iokit-open": {"iokit-registry-entry-class"},
    "system-socket": {"socket-domain", "socket-protocol"},
}
_ARGUMENT_PATTERNS = {
    **dict.fromkeys(("literal", "subpath"), r'"/(?s:.*[^/])?"'),
    **dict.fromkeys(("local", "remote"), r'ip "(\*|localhost):(\*|[1-9]\d{0,4})"'),
    "regex": '#".+"',
    "target": "self|same-sandbox",
    "vnode-type": "DIRECTORY|SYMLINK",
    "socket-domain": "AF_UNIX|AF_SYSTEM",
    "socket-protocol": r"\d+",
}


class ProfileError(Exception):
    """The profile is malformed, or uses something that the stand-in does not know."""


class Rule(NamedTuple):
    """A rule for one operation and one filter. An empty `kind` matches everything."""

    allows: bool
    operation: str
    kind: str
    value: str

    def matches(self, subject: str) -> bool:
        """Return whether the rule applies to a real path, or to an address as HOST:PORT."""
        if self.kind in {"local", "remote"} and not subject.startswith("/"):
            pairs = zip(self.value.split(":"), subject.rsplit(":", 1), strict=True)
            return all(pattern in {"*", actual} for pattern, actual in pairs)
        if self.kind == "subpath":
            return f"{subject}/".startswith(f"{self.value.rstrip('/')}/")
        return not self.kind or (self.kind == "literal" and subject == self.value)


def parse_profile(text: str, parameters: Mapping[str, str]) -> list[Rule]:
    """Return the rules of a profile in order. Raise ProfileError for anything unexpected."""
    forms = _parse_expressions(text)
    if forms[:2] != [["version", "1"], ["deny", "default"]]:
        raise ProfileError("the profile must start with (version 1) (deny default)")
    rules = []
    for form in forms[1:]:
        if isinstance(form, str) or not form or form[0] not in ("allow", "deny"):
            raise ProfileError(f"not a rule: {form}")
        operations = [item for item in form[1:] if isinstance(item, str)]
        if not operations or not set(operations) <= set(_FILTERS_BY_OPERATION):
            raise ProfileError(f"unbound variable in {form}")
        for operation in operations:
            filters = [
                _parse_filter(item, operation, parameters) for item in form[1 + len(operations) :]
            ]
            rules += [Rule(form[0] == "allow", operation, *item) for item in filters or [("", "")]]
    return rules


def is_allowed(rules: Sequence[Rule], operation: str, subject: str) -> bool:
    """Return the decision of the last rule that matches, trying the operation before its family."""
    for name in (operation, f"{operation.rpartition('-')[0]}*", "default"):
        for rule in reversed(rules):
            if rule.operation == name and rule.matches(subject):
                return rule.allows
    return False


def _parse_expressions(text: str) -> list[Expression]:
    stack: list[list[Expression]] = [[]]
    position, text = 0, text.rstrip()
    while position < len(text):
        match = _TOKEN.match(text, position)
        if match is None or (match[1] == ")" and len(stack) == 1):
            raise ProfileError(f"syntax error at {text[position : position + 20]!r}")
        position = match.end()
        if match[1] == "(":
            stack.append([])
        else:
            item = stack.pop() if match[1] == ")" else match[1]
            stack[-1].append(item)
    if len(stack) > 1:
        raise ProfileError("syntax error: expected )")
    return stack[0]


def _parse_filter(
    form: Expression, operation: str, parameters: Mapping[str, str]
) -> tuple[str, str]:
    if isinstance(form, str) or len(form) < 2:
        raise ProfileError(f"not a filter: {form}")
    kind, *arguments = form
    if kind == "require-all":
        return "require-all", repr(
            [_parse_filter(item, operation, parameters) for item in arguments]
        )
    if not isinstance(kind, str) or kind not in _FILTERS_BY_OPERATION[operation]:
        raise ProfileError(f"{operation} does not take the filter {kind}")
    text = " ".join(_resolve_argument(item, parameters) for item in arguments)
    if not re.fullmatch(_ARGUMENT_PATTERNS.get(kind, r'"[\w.]+"'), text):
        raise ProfileError(f"invalid argument of {kind}: {text}")
    return kind, text[text.index('"') + 1 : -1] if '"' in text else text


def _resolve_argument(item: Expression, parameters: Mapping[str, str]) -> str:
    match item:
        case str():
            return item
        case ["param", str(name)] if name.startswith('"') and name[1:-1] in parameters:
            return f'"{parameters[name[1:-1]]}"'
    raise ProfileError(f"undefined parameter: {item}")


# --- Files: see landlock(7) ----------------------------------------------------------------------

_LIBC = ctypes.CDLL(None, use_errno=True)
_RIGHTS = {"file-read*": 0b1100, "file-write*": 0b111_1111_1111_0010}
_FILE_RIGHTS = 0b100_0000_0000_0110
_LINUX_PATHS = {
    "file-read*": ("/proc", "/dev/pts", "/dev/shm"),  # noqa: S108
    "file-write*": ("/dev/pts", "/dev/shm"),  # noqa: S108
}
"""Where Linux keeps what macOS offers through sysctls, `pseudo-tty` and POSIX IPC."""


def _call_kernel(number: int, *args: object) -> int:
    result: int = _LIBC.syscall(
        number, *(ctypes.c_long(a) if isinstance(a, int) else a for a in args)
    )
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result


def _iter_allowed_paths(rules: Sequence[Rule], operation: str) -> Iterator[str]:
    """Yield paths that cover what is allowed. Landlock cannot deny a part of a directory."""
    own = [rule for rule in rules if rule.operation == operation]
    denied = [rule.value for rule in own if not rule.allows and os.path.lexists(rule.value)]
    pending = [
        rule.value
        for rule in own
        if rule.kind == "subpath" or (rule.kind == "literal" and not os.path.isdir(rule.value))
    ]
    while pending:
        path = pending.pop()
        # Seatbelt compares real paths, so a rule for any other path never matches.
        if os.path.realpath(path) != path:
            continue
        if not is_allowed(own, operation, f"{path}/*" if os.path.isdir(path) else path):
            continue
        if any(item.startswith(f"{path}/") for item in denied):
            pending += [entry.path for entry in os.scandir(path)]
        else:
            yield path


def _restrict_files(rules: Sequence[Rule]) -> None:
    abi_version = _call_kernel(444, None, 0, 1)
    handled = sum(_RIGHTS.values()) & (1 << {1: 13, 2: 14}.get(abi_version, 15)) - 1
    fields = struct.pack("3Q", handled, 0, 0b10 if abi_version >= 6 else 0)  # scope signals
    ruleset_fd = _call_kernel(444, fields, len(fields), 0)
    for operation, rights in _RIGHTS.items():
        for path in (*_iter_allowed_paths(rules, operation), *_LINUX_PATHS[operation]):
            with contextlib.suppress(FileNotFoundError, NotADirectoryError, PermissionError):
                path_fd = os.open(path, os.O_PATH)
                granted = rights & (handled if os.path.isdir(path) else handled & _FILE_RIGHTS)
                _call_kernel(445, ruleset_fd, 1, struct.pack("=Qi", granted, path_fd), 0)
                os.close(path_fd)
    _call_kernel(446, ruleset_fd, 0)


# --- Connections: see seccomp_unotify(2) ---------------------------------------------------------

_SECCOMP_AND_CONNECT = {"x86_64": (317, 42), "aarch64": (277, 203)}
_RECEIVE, _SEND = 0xC0502100, 0xC0182101


def _intercept_connections() -> int:
    """Return a descriptor on which every `connect` of this process tree waits for a decision."""
    seccomp, connect = _SECCOMP_AND_CONNECT[os.uname().machine]
    load_number, skip_unless_connect = (0x20, 0, 0, 0), (0x15, 0, 1, connect)
    notify, allow = (0x06, 0, 0, 0x7FC00000), (0x06, 0, 0, 0x7FFF0000)
    steps = (load_number, skip_unless_connect, notify, allow)
    program = array.array("B", b"".join(struct.pack("HBBI", *step) for step in steps))
    return _call_kernel(seccomp, 1, 8, struct.pack("HP", len(steps), program.buffer_info()[0]))


def _read_destination(pid: int, address: int, length: int) -> str:
    with open(f"/proc/{pid}/mem", "rb", buffering=0) as memory:
        data = os.pread(memory.fileno(), length, address)
    family = int.from_bytes(data[:2], sys.byteorder)
    if family == socket.AF_UNIX:
        path = os.fsdecode(data[2:].partition(b"\0")[0])
        return os.path.realpath(os.path.join(f"/proc/{pid}/cwd", path)) if path else "/"
    is_ipv4 = family == socket.AF_INET
    host = socket.inet_ntop(family, data[4:8] if is_ipv4 else data[8:24])
    return f"{'localhost' if host in {'127.0.0.1', '::1'} else host}:{int.from_bytes(data[2:4])}"


def _decide_connections(listener_fd: int, rules: Sequence[Rule]) -> NoReturn:
    while True:
        request = bytearray(80)
        with contextlib.suppress(OSError):  # the caller was interrupted or has ended
            fcntl.ioctl(listener_fd, _RECEIVE, request)
            request_id, pid, _, address, length = struct.unpack_from("QI20x3Q", request)
            allows = False
            with contextlib.suppress(OSError, ValueError):
                destination = _read_destination(pid, address, length)
                allows = is_allowed(rules, "network-outbound", destination)
            error, flags = (0, 1) if allows else (-errno.EPERM, 0)
            fcntl.ioctl(listener_fd, _SEND, struct.pack("QqiI", request_id, 0, error, flags))


# --- Running the command -------------------------------------------------------------------------


def _fail(status: int, message: str) -> NoReturn:
    os.write(2, f"sandbox-exec: {message}\n".encode())
    os._exit(status)


def _exec_restricted(rules: Sequence[Rule], command: list[str], parent: socket.socket) -> NoReturn:
    try:
        _LIBC.prctl(38, 1, 0, 0, 0)  # PR_SET_NO_NEW_PRIVS
        # With its capabilities, root could read the environment of processes outside.
        _LIBC.capset(struct.pack("Ii", 0x20080522, 0), bytes(24))
        _LIBC.prctl(1, signal.SIGKILL, 0, 0, 0)  # PR_SET_PDEATHSIG
        socket.send_fds(parent, [b"."], [_intercept_connections()])
        _restrict_files(rules)
    except OSError as error:
        _fail(EXIT_NOT_APPLIED, f"sandbox_apply: {error.strerror}")
    for number in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores them
        signal.signal(number, signal.SIG_DFL)
    try:
        os.execvpe(command[0], command, {**os.environ, NESTING_VARIABLE: "1"})  # noqa: S606
    except OSError as error:
        _fail(EXIT_NOT_APPLIED, f"execvp() of '{command[0]}' failed: {error.strerror}")


def main(args: list[str]) -> NoReturn:
    """Run the command under the profile, and end the way it does."""
    end = args.index("--")
    (option, text, *definitions), command = args[:end], args[end + 1 :]
    if option != "-p" or not all(re.match(r"-D\w+=", item) for item in definitions):
        _fail(64, "usage: sandbox-exec -p PROFILE [-DNAME=VALUE ...] -- COMMAND ...")
    try:
        rules = parse_profile(text, dict(item[2:].split("=", 1) for item in definitions))
    except ProfileError as error:
        _fail(EXIT_INVALID_PROFILE, str(error))
    if NESTING_VARIABLE in os.environ:
        _fail(EXIT_NOT_APPLIED, "sandbox_apply: Operation not permitted")
    ours, theirs = socket.socketpair()
    if (pid := os.fork()) == 0:
        _exec_restricted(rules, command, theirs)
    theirs.close()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda received, _: os.kill(pid, received))
    for listener_fd in socket.recv_fds(ours, 1, 1)[1]:
        threading.Thread(target=_decide_connections, args=(listener_fd, rules), daemon=True).start()
    status = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    if status < 0:
        with contextlib.suppress(OSError):  # SIGKILL has no handler
            signal.signal(-status, signal.SIG_DFL)
        os.kill(os.getpid(), -status)
    os._exit(status)


if __name__ == "__main__":
    main(sys.argv[1:])
