"""Distinguish tests that cannot run on this machine from tests that merely fail.

The baseline runs before any agent is paid for. Agents start if the existing tests ran, even if they
failed; `output_parser` determines that for every runner. The error patterns here and in each
ecosystem name what is missing and how to fix it. A race is not stopped if the missing piece may be
what the agents are asked to write, such as one of the project's own modules or servers. It is
always stopped by a missing program that the command line names, and by a test file that fails to
load for a reason that no code change can fix.
"""

from __future__ import annotations

import glob
import os
import re
import shlex
from collections.abc import Iterable, Mapping
from types import MappingProxyType

from msgspec import structs

from waggle.base.utils.terminal_codes import strip_terminal_codes
from waggle.isolation.sandbox.access_advice import Grant, advise_access
from waggle.testrunner.discovery.detect import find_any_test_file, find_test_command
from waggle.testrunner.ecosystems import ECOSYSTEMS
from waggle.testrunner.ecosystems.base import (
    INSTALL_HINT,
    TEST_OPTION_HINT,
    Blocker,
    ErrorPattern,
    FinishedRun,
)
from waggle.testrunner.ecosystems.project_files import Project
from waggle.testrunner.runs import output_parser
from waggle.testrunner.runs.output_parser import TestOutput
from waggle.testrunner.runs.results import TestResults

OUTPUT_CHARS_MAX = 400_000
"""Maximum amount of output to inspect, taken from the end, where runners print their summary."""
TIMED_OUT = 124
"""The exit status that represents a timeout."""
_NO_NETWORK_HINT = "Choose tests that do not need it with --test CMD."
_FIX_TESTS_HINT = (
    "Fix the tests so that they run, or choose others with --test CMD. If fixing this is the "
    "agents' task, pass a command that fails until it is fixed."
)


_TEST_RUN_OPTION = re.compile(r"--(?:test|setup|timeout|port|readable|writable|env|network) ")
_OPTIONS_NOTE = (
    "Give such an option to `waggle work` or `waggle race`; later commands such as `waggle land` "
    "reuse it. A worker cannot replace the test and setup commands in .waggle.toml with an "
    "option. To change those, commit that file on the branch where changes land."
)


class UnexplainedFailure(Blocker, frozen=True, kw_only=True):
    """Tests that do not load or start, with nothing that points to the machine."""


class _ParsedRun(FinishedRun, frozen=True, kw_only=True):
    parsed: TestOutput


def find_blocker(
    command: str,
    exit_status: int,
    output: str,
    root: str,
    environ: Mapping[str, str] = MappingProxyType({}),
    *,
    results: TestResults | None = None,
    reporter_started: bool = False,
) -> Blocker | None:
    """Return what prevented a command from testing the project in `root`, or None.

    `output` is the command's stdout and stderr; the end of it is enough. With `environ`, the hint
    names only installed programs. `results` are the test cases that a runner reported, and
    `reporter_started` is whether a runner that reports every test was started.
    """
    text = _clean_output(output)
    parsed = TestOutput(
        command=command, text=text, results=results, reporter_started=reporter_started
    )
    run = _ParsedRun(
        command=command, exit=exit_status, text=text, project=Project(root, environ), parsed=parsed
    )
    if exit_status == 0:
        return None if parsed.has_run_tests else _find_no_tests_blocker(run)
    blocker = (
        _find_timeout_blocker(run)
        or _find_typographic_char_blocker(run)
        or _find_missing_command_blocker(run)
    )
    if blocker:
        return blocker
    if parsed.has_pass_or_assertion_failure:
        packages = (ecosystem.find_missing_packages(run) for ecosystem in ECOSYSTEMS)
        if parsed.has_unloaded_files and (
            blocker := _find_empty_submodule_blocker(run)
            or _first_blocker(packages)
            or _find_unset_variable_blocker(run)
            or _find_load_failure_blocker(run)
        ):
            return blocker
        warning = _find_unreachable_service_blocker(run) or _NETWORK.match_blocker(run)
        return warning and structs.replace(warning, is_fatal=False)
    blocker = (
        _find_empty_submodule_blocker(run)
        or _first_blocker(ecosystem.find_blocker(run) for ecosystem in ECOSYSTEMS)
        or _find_missing_resource_blocker(run)
    )
    return blocker or (
        _find_load_failure_blocker(run) if parsed.has_run_tests else _find_no_tests_blocker(run)
    )


def find_machine_cause(command: str, output: str, project: Project) -> Blocker | None:
    """Return the missing service, program, package, permission or name lookup in `output`.

    Unlike `find_blocker`, it does so even if other tests passed, and even if the service may be the
    project's own. `output` should have passed through `select_error_lines`.
    """
    parsed = TestOutput(command=command, text=output)
    run = _ParsedRun(command=command, exit=1, text=output, project=project, parsed=parsed)
    return (
        _find_empty_submodule_blocker(run)
        or _first_blocker(ecosystem.find_missing_packages(run) for ecosystem in ECOSYSTEMS)
        or _find_missing_resource_blocker(run)
        or _find_refused_connection_blocker(run)
        or _PERMISSION.match_blocker(run)
    )


def explain_options(advice: str) -> str:
    """Return `advice`, and which commands take its options. The one that shows it may not."""
    if _TEST_RUN_OPTION.search(advice):
        return f"{advice}\n{_OPTIONS_NOTE}"
    return advice


def select_error_lines(output: str) -> str:
    """Return `output` without the lines that only quote a test's source or compare values."""
    lines = _clean_output(output).splitlines()
    return "\n".join(line for line in lines if not _QUOTED_TEST_CODE.search(line))


def list_missing_files(output: str) -> list[str]:
    """Return the paths that `output` reports as missing."""
    paths = (match[match.lastindex or 0] for match in _NO_FILE.finditer(output))
    return list(dict.fromkeys(paths))


def _clean_output(output: str) -> str:
    return strip_terminal_codes(output[-OUTPUT_CHARS_MAX:]).replace("\r", "")


def _find_missing_resource_blocker(run: _ParsedRun) -> Blocker | None:
    return (
        _find_unreachable_service_blocker(run)
        or _find_unset_variable_blocker(run)
        or _find_missing_program_blocker(run)
        or _first_blocker(pattern.match_blocker(run) for pattern in _ERROR_PATTERNS)
        or _first_blocker(
            pattern.match_blocker(run, ecosystem)
            for ecosystem in ECOSYSTEMS
            for pattern in ecosystem.error_patterns
        )
        or _NETWORK.match_blocker(run)
    )


def _first_blocker(blockers: Iterable[Blocker | None]) -> Blocker | None:
    return next(filter(None, blockers), None)


# --- which tests ran ---------------------------------------------------------------------------


def _find_no_tests_blocker(run: _ParsedRun) -> Blocker | None:
    """Return a blocker if no test ran or none was reported."""
    parsed = run.parsed
    if parsed.test_count_if_all_skipped:
        return Blocker(
            message=f"no tests ran: {parsed.test_count_if_all_skipped} skipped",
            next_step=(
                "Provide what the skipped tests need, or choose tests that can run here with "
                "--test CMD."
            ),
        )
    if parsed.found_no_tests:
        test = find_any_test_file(run.project)
        message = (
            f"no tests ran, although the project has tests in {test}" if test else "no tests ran"
        )
        return Blocker(message=message, next_step=TEST_OPTION_HINT, is_fatal=test is not None)
    if run.exit == 0 or not parsed.uses_test_runner:
        return None  # a command without a test runner is itself the test
    if parsed.unloaded:
        return _find_load_failure_blocker(run)
    if output_parser.is_fixable_by_code(parsed.last_exception or parsed.text):
        message = f"no test can run yet: {parsed.error_line}"
        return Blocker(message=message, next_step=_suggest_who_fixes(parsed), is_fatal=False)
    return UnexplainedFailure(
        message=f"no tests ran: {parsed.error_line}", next_step=_FIX_TESTS_HINT
    )


def _find_load_failure_blocker(run: _ParsedRun) -> Blocker | None:
    """Report test files that fail to load. They stop a race only if no code can fix them."""
    files = {
        item: reason
        for item, reason in run.parsed.unloaded.items()
        if not output_parser.is_assertion_failure(reason)
    }
    unfixable = {
        item: reason
        for item, reason in files.items()
        if not output_parser.is_fixable_by_code(reason)
    }
    if not files:
        return None
    (name, reason), *others = (unfixable or files).items()
    more = f" and {len(others)} more" if others else ""
    message = f"{name}{more} cannot be loaded: {reason}"
    if not unfixable:
        next_step = _suggest_who_fixes(run.parsed)
        return Blocker(
            message=f"{message}; it counts as failing", next_step=next_step, is_fatal=False
        )
    commands = (item.build_command_excluding_files(run.command, unfixable) for item in ECOSYSTEMS)
    command = next(filter(None, commands), None) if run.parsed.has_run_tests else None
    if command is None:
        return UnexplainedFailure(message=message, next_step=_FIX_TESTS_HINT)
    next_step = f"Fix the error, or exclude the affected tests: --test {shlex.quote(command)}"
    return UnexplainedFailure(message=message, next_step=next_step)


def _suggest_who_fixes(parsed: TestOutput) -> str:
    if parsed.blames_code:
        return "The error points to the project's code, so the agents are expected to fix it."
    return (
        "The cause may be the code, which agents can fix. If it is a library or service that this "
        "machine lacks, provide that first."
    )


def _find_timeout_blocker(run: _ParsedRun) -> Blocker | None:
    if run.exit != TIMED_OUT:
        return None
    return Blocker(
        message="the tests timed out",
        next_step=(
            "Raise the limit with --timeout S, or commit a higher `test_timeout` to .waggle.toml. "
            "Or choose faster tests with --test CMD."
        ),
        is_fatal=False,
    )


_TYPOGRAPHIC_TO_ASCII = str.maketrans("\xa0\u202f\u201c\u201d\u2018\u2019", "  \"\"''")
"""Maps the spaces and quotes that word processors and web pages insert back to ASCII."""
_DASH = re.compile("(?<!\\S)[\u2013\u2014](?=(\\w\\w)?)")
_QUOTED = re.compile(r"""('[^']*'|"[^"]*")""")


def _find_typographic_char_blocker(run: _ParsedRun) -> Blocker | None:
    """Return a blocker if the command ran no tests and has typographic quotes, dashes or spaces."""
    parts = _QUOTED.split(run.command)
    for index in range(0, len(parts), 2):  # skip the parts that are quoted for the shell
        parts[index] = _DASH.sub(lambda dash: "--" if dash[1] else "-", parts[index]).translate(
            _TYPOGRAPHIC_TO_ASCII
        )
    ascii_command = "".join(parts)
    if run.parsed.has_run_tests or ascii_command == run.command:
        return None
    return Blocker(
        message=(
            "the command contains typographic quotes, dashes or spaces, which the shell does not "
            "recognize"
        ),
        next_step=f"Use this instead: --test {shlex.quote(ascii_command)}",
    )


# --- what is missing ---------------------------------------------------------------------------

_NO_PROGRAM = re.compile(
    "|".join(
        [
            (
                r"^\S*sh: (?:line )?(?:\d+: )?([^\s:]+): (?:[Cc]ommand )?"
                r"(?:not found|No such file or directory)$"
            ),
            r"^zsh: command not found: (\S+)$",
            r"env: ['\u2018]([^'\u2019]+)['\u2019]: No such file",
            *(
                ecosystem.output_patterns.no_program
                for ecosystem in ECOSYSTEMS
                if ecosystem.output_patterns.no_program
            ),
        ]
    ),
    re.MULTILINE,
)


def _find_missing_command_blocker(run: _ParsedRun) -> Blocker | None:
    """Return a blocker if something that the command line itself names is not installed."""
    blocker = _first_blocker(ecosystem.find_missing_command(run) for ecosystem in ECOSYSTEMS)
    if blocker or (run.exit not in {126, 127} and not re.search(r"\] Error 12[67]\b", run.text)):
        return blocker
    return _find_missing_program_blocker(run)


def _find_missing_program_blocker(run: _ParsedRun) -> Blocker | None:
    match = _NO_PROGRAM.search(run.text)
    if match is None:
        return None
    name = next(filter(None, match.groups()))
    steps = (ecosystem.suggest_program_install(run, name) for ecosystem in ECOSYSTEMS)
    next_step = next(filter(None, steps), None)
    if next_step is None and os.sep in name:
        return None  # a project file, which the agents may be asked to write
    message = f"the program `{os.path.basename(name)}` is missing"
    return Blocker(
        message=message, next_step=next_step or _suggest_detected_tests(run) or INSTALL_HINT
    )


def _suggest_detected_tests(run: _ParsedRun) -> str | None:
    """Return the hint for an unknown program, whose name may be a typo."""
    detected = find_test_command(run.project.root, run.project.environ)
    if detected is None or detected.command == run.command:
        return None
    return f"Install it, or use the project's own tests: --test {shlex.quote(detected.command)}"


def _find_empty_submodule_blocker(run: _ParsedRun) -> Blocker | None:
    """Return a blocker if the output mentions a submodule whose directory is empty."""
    project = run.project
    for path in re.findall(r"^\s*path *= *(\S+)", project.read_text(".gitmodules"), re.MULTILINE):
        # An import error names it as a module, and perhaps without its parent directories.
        is_named = re.search(rf"(?<![\w-]){re.escape(os.path.basename(path))}[/.'\"]", run.text)
        if is_named and not glob.glob(f"{glob.escape(project.resolve_path(path))}/*"):
            return Blocker(
                message=f"the submodule {path} is not checked out",
                next_step="Check it out: git submodule update --init --recursive",
            )
    return None


_SERVICES = {
    5432: "PostgreSQL", 6379: "Redis", 3306: "MySQL", 27017: "MongoDB", 9200: "Elasticsearch",
    5672: "RabbitMQ", 11211: "memcached", 9092: "Kafka", 1433: "SQL Server", 4566: "LocalStack",
    2181: "ZooKeeper", 8123: "ClickHouse", 4222: "NATS", 9042: "Cassandra", 7687: "Neo4j",
    389: "LDAP", 1883: "MQTT", 2379: "etcd",
}  # fmt: skip
_CONNECTION_REFUSED = re.compile(
    r"^(?:.*\n){0,2}.*(?:ECONNREFUSED|[Cc]onnection ?refused|could not connect to server"
    r"|Can't connect to .*MySQL|ServerSelectionTimeoutError).*$",
    re.MULTILINE,
)
"""Includes the two preceding lines, because some clients print the address first."""
_ADDRESS = re.compile(
    r"(?:127\.0\.0\.1|localhost|::1|0\.0\.0\.0)[\"')\]]*(?::|,? port |, )(\d{2,5})\b"
)
_SOCKET = re.compile(r"(?:socket [\"']|unix:? ?(?://)?)(/[^\s\"':]+\w)")


def _find_unreachable_service_blocker(run: _ParsedRun) -> Blocker | None:
    """Return a blocker if a service is unreachable, unless it may be the project's own server."""
    refused = "\n".join(match[0] for match in _CONNECTION_REFUSED.finditer(run.text))
    compose = "".join(
        map(run.project.read_text, ("docker-compose.yml", "docker-compose.yaml", "compose.yaml"))
    )
    for port in dict.fromkeys(map(int, _ADDRESS.findall(refused))):
        if port in _SERVICES or re.search(rf"\b{port}:\d", compose):
            name = f" ({_SERVICES[port]})" if port in _SERVICES else ""
            return Blocker(
                message=f"nothing is listening on port {port}{name}",
                next_step=format_port_hint(str(port), run.project.environ),
            )
    socket = _SOCKET.search(run.text)
    if socket and re.search(r"[Nn]o such file|Cannot connect|Can't connect", run.text):
        return Blocker(
            message=f"nothing is listening on {socket[1]}",
            next_step=advise_access("", Grant("socket", socket[1]), environ=run.project.environ),
        )
    return None


def _find_refused_connection_blocker(run: _ParsedRun) -> Blocker | None:
    refused = "\n".join(match[0] for match in _CONNECTION_REFUSED.finditer(run.text))
    if not refused:
        return None
    port = next(iter(_ADDRESS.findall(refused)), "")
    return Blocker(
        message=f"a connection {f'to port {port} ' if port else ''}was refused",
        next_step=format_port_hint(port, run.project.environ),
    )


def format_port_hint(port: str = "", environ: Mapping[str, str] = MappingProxyType({})) -> str:
    """Return the hint for a local service that the tests cannot reach, at `port` if it is known."""
    lead = (
        "If the tests need a server, there are two ways to provide it. To give each test run its "
        "own server, commit a [services] table to .waggle.toml; `waggle init` proposes one from "
        "a compose file or CI workflow. Or start the server yourself and share its port, which "
        f"lets agents and tests change its data. For that, commit `ports = [{port or 'N'}]` to "
        ".waggle.toml, or pass"
    )
    return advise_access(lead, Grant("port", port), environ=environ)


_QUOTED_TEST_CODE = re.compile(
    r"\bassert(?:\w*[(.!]| )|\b(?:expect|raises)\(|^[>\s]*(?:except|raise|throw) | [!=]= "
    r"|^(?:E?\s+)?(?:[-+] |(?i:expected|received|actual|left|right)\b)"
)
_NO_FILE = re.compile(
    r"[Nn]o such file or directory(?::|, \w+| @ \w+ -) ['\"]?([^\s'\"]+)"
    r"|(?<![^\s'\"])([^\s:'\"]+)['\"]?(?::| \() ?[Nn]o such file or directory(?![:,]| @)"
)
_PERMISSION = ErrorPattern(
    r"\[Errno (?:1|13|30)\]|\b(?:EACCES|EPERM|EROFS):|\(os error (?:1|13|30)\)"
    r"|/[^\s/]*(?::| \() ?(?i:permission denied|operation not permitted|read-only file system)",
    "the system denied the tests access to something",
    advise_access(
        "Find the file or other resource in the test output. Then fix its permissions, or let the "
        "sandbox use it with",
        Grant("read"),
        Grant("write"),
    ),
)
_UNSET_VARIABLE = re.compile(
    r"environ\b[\s\S]{1,2000}?\bKeyError: '(\w+)'"
    r"|(?i:environment variable) [`'\"]?([A-Z]\w+)[`'\"]? (?:is |was |must be |has to be )?"
    r"(?:not (?:set|defined|found)|unset|missing|required|set)\b"
)


def _find_unset_variable_blocker(run: _ParsedRun) -> Blocker | None:
    """Return a blocker if a required environment variable is not set."""
    match = _UNSET_VARIABLE.search(run.text)
    if match is None:
        return None
    name = match[match.lastindex or 0]
    command = shlex.quote(f"export {name}=VALUE; {run.command}")
    return Blocker(
        message=f"the environment variable {name} is not set",
        next_step=f"Set it in the test command: --test {command}",
    )


_NETWORK = ErrorPattern(
    r"getaddrinfo E\w+|failure in name resolution|Name or service not known"
    r"|[Nn]etwork is unreachable|ENETUNREACH|nodename nor servname|could not translate host name"
    r"|Could not resolve host|UnknownHostException|failed to lookup address"
    r"|\blookup \S+(?: on \S+)?: (?:no such host|dial|read)",
    "the tests need the network, but run without network access",
    _NO_NETWORK_HINT,
)
DISK_FULL = ErrorPattern(
    "[Nn]o space left on device|ENOSPC|[Dd]isk quota exceeded|database or disk is full",
    "the disk is full",
    "Free some disk space, and then run the command again.",
)
_ERROR_PATTERNS = (
    DISK_FULL,
    ErrorPattern(
        r"(?m)^((?:mise ERROR|Volta error:) .{0,200}(?:shim|[Nn]o version|trust|not (?:inst|avail))"
        r".{0,200}|No (?:preset )?version (?:is set|installed) for .{1,200}"
        r"|\w+env: version .{1,200} is not installed|direnv: error .{1,200} is blocked)",
        "a version manager cannot provide a tool: {0}",
        advise_access(
            "Check that it works in your shell. If its settings are in an unusual place, pass "
            "that with",
            Grant("read"),
        ),
    ),
    ErrorPattern(r"loading shared libraries: ([^\s:]+)", "the system library {0} is missing"),
    ErrorPattern(r"\b(lib[\w.+-]{1,80}): cannot open shared", "the system library {0} is missing"),
    ErrorPattern(
        r"Package '?([\w+.-]+)'?,? .{0,300}not found in the pkg",
        "the system library {0} is missing",
    ),
    ErrorPattern(
        r"Executable doesn't exist at|Could not find Chrom|No binary for \w+ browser"
        r"|cannot find Chrome binary",
        "the tests need a browser, but none is installed",
    ),
    ErrorPattern(r"\$DISPLAY|cannot open display|Missing X server", "the tests need a display"),
    ErrorPattern(
        r"Read-only file system: '([^']+)'",
        "the tests write to {0}",
        advise_access(
            "That path is read-only for the tests. Choose tests that do not need it with --test "
            "CMD, or allow them to write there with",
            Grant("write"),
        ),
    ),
)
