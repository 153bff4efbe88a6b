"""Find the files that a task's test commands depend on: those they run, include or compare with.

The commands are scanned, and so are the scripts that they call, up to `DEPTH_MAX` levels. Commands
also name the program under test, so a source file counts only if it is run or passed to a runner,
and itself contains test code. The same applies to a shell script that is included or whose output
is used; if its exit status matters, it is part of the test. No command names a compiled test, so
those are recognized by their name and their main function.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Collection, Iterable, Iterator

from waggle.testrunner.changes.path_classifier import PROSE_FILE_NAME, SOURCE_SUFFIXES, is_test_path
from waggle.testrunner.changes.relative_paths import PATH_WORD, TASK_RUNNERS, parse_leading_cd
from waggle.testrunner.ecosystems import ECOSYSTEMS, REPORTING_COMMAND, TOOLS
from waggle.testrunner.ecosystems.packages.scripts import expand_task_runner_command
from waggle.testrunner.ecosystems.readers.shell import parse_script

DEPTH_MAX = 4
SCRIPTS_READ_MAX = 200
"""Maximum number of scripts that are read."""
INTERPRETERS = "|".join(program for ecosystem in ECOSYSTEMS for program in ecosystem.interpreters)
_SHELL_SUFFIXES = (".sh", ".bash", ".zsh", ".fish", ".mk", ".ps1", ".bat", ".cmd")
_EXECUTED_FILE = re.compile(
    rf"(?:^|[\s;&|('\"`/])(?:{INTERPRETERS}|sh|bash|zsh|source|include|\.)"
    r"(?:\s+-[\w-]+(?:=\S+)?)*(?:\s+run)?\s+['\"]?([\w./-]+)|(?<!\S)(\./[\w./-]+)",
    re.MULTILINE,
)
"""A file that is passed to an interpreter, a shell or make to be run."""
_RUNNER_ARGUMENTS = re.compile(rf"\b(?:{REPORTING_COMMAND})\b([^|;&\n]*)")
"""The arguments of a test runner."""
_TESTED_SOURCE = re.compile(
    "|".join(
        ecosystem.tested_source_pattern
        for ecosystem in ECOSYSTEMS
        if ecosystem.tested_source_pattern
    )
)
"""Runner arguments that name the code being measured or tested, not a test."""
_SEARCHED_OR_CAPTURED = re.compile(
    r"\b[ef]?grep(?:\s+-[a-eg-zA-Z]+)*\s+(?:'[^'\n]*'|\"[^\"\n]*\"|[\w.]+)((?:[ \t]+[\w./-]+)+)"
    r"|(?:\$\(|`)\s*(?:\w*sh\s+)?([\w./-]+)"
    r"|(?:\b\w*sh\s+([\w./-]+)|(?<![^\s;&(])(\./[\w./-]+))(?=[^|;&\n]*\|(?!\|))"
)
"""Files that are searched with grep, and programs run for their output in $(...) or a pipe."""
_INCLUDED = re.compile(r"(?<![^\s;&|(])(?:\.|source)\s([^|;&\n]+)")
_COMPARED = re.compile(r"(?:\b(?:diff|cmp|comm)\b|=\s*\"?\$\((?:cat\b|<))([^|;&\n]*)")
_HELPER_NAME = re.compile(r"(?:setup|preload|register|hooks?|reporter|environment|global)[^/]*$")
"""The names of files that a runner loads before the tests, if its settings list them."""
_HELPER_CONFIG = re.compile(
    "|".join(
        ecosystem.helper_config_pattern
        for ecosystem in ECOSYSTEMS
        if ecosystem.helper_config_pattern
    )
)
_COMPILED_TESTS = [
    ecosystem.compiled_test_patterns for ecosystem in ECOSYSTEMS if ecosystem.compiled_test_patterns
]
_PATH_TEMPLATES = ("{0}", *(form for ecosystem in ECOSYSTEMS for form in ecosystem.path_templates))
_TEST_CODE = re.compile(
    "|".join(
        [
            r"\bassert|\bexpect\b",
            *(
                ecosystem.test_code_pattern
                for ecosystem in ECOSYSTEMS
                if ecosystem.test_code_pattern
            ),
        ]
    )
)
"""Matches source code that tests something."""
_TEST_DRIVER_CODE = re.compile(
    rf"\b(?:diff|cmp|comm|{REPORTING_COMMAND}|{INTERPRETERS}"
    rf"|{'|'.join(tool.program for tool in TOOLS if tool.task_files)})\b"
    r"|\b(?:check|expect|fail|test|verify)\w*\s*\(\)"
)
"""Matches a shell script that starts test runners or supports tests."""
_SCRIPT_NAME = re.compile(
    r"(?:^|[/_.-])(?:ci|checks?|tests?|spec|verify)\b|^lint\."
    # Elsewhere, a program with one of these names may be the product.
    r"|(?:^|/)(?:scripts?|tools|hack)/.*(?:lint|check|validate|verify|format|fmt|style|audit)",
    re.IGNORECASE,
)
_LINT_TASK = re.compile(r"(?:^|[:_-])(?:lint\w*|style|fmt|format|typecheck)(?:$|[:_-])")
"""The name of a package script or make target that checks the code, and does not run it."""


def find_script_dependencies(
    commands: Collection[str], paths: Collection[str], read: Callable[[str], str]
) -> frozenset[str]:
    """Return the `paths` that determine what `commands` test. `read` returns a file's text."""
    tracer = _ScriptTracer(paths, read)
    texts = [(parse_leading_cd(command), command) for command in commands]
    texts += [("", read(path)) for path in paths if _HELPER_CONFIG.fullmatch(path)]
    compiled = (
        (path, text) for file, text in _COMPILED_TESTS for path in paths if re.search(file, path)
    )
    dependencies = {
        path for path, text in compiled if not is_test_path(path) and re.search(text, read(path))
    }
    dependencies.update(path for command in commands for path in tracer.find_linters(command))
    for _ in range(DEPTH_MAX):
        new = {
            path
            for directory, text in texts
            for path in tracer.find_referenced_files(text, directory)
        } - dependencies
        dependencies |= new
        texts = [
            (posixpath.dirname(path), read_script_commands(path, read))
            for path in sorted(new)[:SCRIPTS_READ_MAX]
        ]
    return frozenset(dependencies)


def find_grepped_or_executed_files(
    texts: Iterable[tuple[str, str]], paths: Collection[str]
) -> frozenset[str]:
    """Return the files that commands only search with grep or run for their output.

    These files are under test, although nothing else distinguishes them from test scripts. Each
    item of `texts` is a directory and the commands that run in it.
    """
    inspected, others = set[str](), set[str]()
    for directory, text in texts:
        for names, arguments in (
            (inspected, _extract_arguments(_SEARCHED_OR_CAPTURED, text)),
            (others, PATH_WORD.findall(_SEARCHED_OR_CAPTURED.sub(" ", text))),
        ):
            names.update(
                posixpath.normpath(posixpath.join(start, word))
                for word in arguments
                for start in ("", directory)
            )
    return frozenset(inspected.intersection(paths) - others)


class _ScriptTracer:
    """Finds the project files that command lines refer to."""

    def __init__(self, paths: Collection[str], read: Callable[[str], str]) -> None:
        self._paths = paths
        self._read = read
        self._scripts = {
            posixpath.basename(path): path for path in paths if path.endswith(_SHELL_SUFFIXES)
        }

    def find_referenced_files(self, text: str, directory: str) -> Iterator[str]:
        """Yield the files that the commands in `text`, run in `directory`, depend on."""
        for program, files in TASK_RUNNERS:
            if program.search(text):
                yield from self._resolve_files(files, directory)
        rest = _INCLUDED.sub(" ", _SEARCHED_OR_CAPTURED.sub(" ", text))
        scripts = self._find_named_scripts(rest, directory)
        yield from scripts
        yield from filter(self._drives_tests, self._find_named_scripts(text, directory) - scripts)
        yield from self._resolve_files(_extract_arguments(_COMPARED, text), directory)
        runner_arguments = _extract_arguments(_RUNNER_ARGUMENTS, _TESTED_SOURCE.sub("", text))
        yield from filter(
            self._is_test_code,
            self._resolve_files(
                [*runner_arguments, *_extract_arguments(_EXECUTED_FILE, text)], directory
            ),
        )

    def find_linters(self, text: str) -> Iterator[str]:
        """Yield the programs behind tasks such as `make lint` in `text`, whatever their names."""
        for command in parse_script(text).commands:
            if not any(map(_LINT_TASK.search, command.argv[1:])):
                continue
            directory = command.directory
            recipe = expand_task_runner_command(command.argv, directory, self._paths, self._read)
            programs = _extract_arguments(_EXECUTED_FILE, recipe or "")
            yield from self._resolve_files(programs, directory)

    def _find_named_scripts(self, text: str, directory: str) -> set[str]:
        arguments = PATH_WORD.findall(text)
        # A script may locate its own directory: "$(dirname "$0")/lib.sh".
        names = map(posixpath.basename, arguments)
        by_basename = {self._scripts[name] for name in names if name in self._scripts}
        return by_basename.union(filter(is_script, self._resolve_files(arguments, directory)))

    def _resolve_files(self, arguments: Iterable[str], directory: str) -> Iterator[str]:
        return (
            path
            for word in arguments
            for path in _list_possible_paths(word, directory)
            if path in self._paths
        )

    def _drives_tests(self, path: str) -> bool:
        return self._is_test_code(path) or bool(_TEST_DRIVER_CODE.search(self._read(path)))

    def _is_test_code(self, path: str) -> bool:
        return bool(_SCRIPT_NAME.search(path) or _TEST_CODE.search(self._read(path)))


def is_script(path: str) -> bool:
    """Return whether `path` is meant to be run: a shell script, a helper, or has no suffix."""
    name = posixpath.basename(path)
    has_no_suffix = "." not in name and not PROSE_FILE_NAME.fullmatch(name)
    return path.endswith(_SHELL_SUFFIXES) or has_no_suffix or bool(_HELPER_NAME.match(name))


def _extract_arguments(pattern: re.Pattern[str], text: str) -> list[str]:
    groups = ("".join(filter(None, match.groups())) for match in pattern.finditer(text))
    return [word for group in groups for word in PATH_WORD.findall(group)]


def _list_possible_paths(word: str, directory: str) -> set[str]:
    """Return the files that `word` may mean, as a path or module, from the root or `directory`."""
    names = list_module_files(word)
    starts = ("", directory)
    return {posixpath.normpath(posixpath.join(start, name)) for name in names for start in starts}


def list_module_files(word: str) -> set[str]:
    """Return the relative paths that `word` may mean, as a path or as a module."""
    return {form.format(word, word.replace(".", "/")) for form in _PATH_TEMPLATES}


def read_script_commands(path: str, read: Callable[[str], str]) -> str:
    """Return the commands in a script or manifest, or "" for source code in other languages."""
    suffix = posixpath.splitext(path)[1]
    if suffix in SOURCE_SUFFIXES and suffix not in _SHELL_SUFFIXES:
        return ""
    text = read(path)
    extracted = (ecosystem.extract_manifest_commands(path, text) for ecosystem in ECOSYSTEMS)
    return next((commands for commands in extracted if commands is not None), text)
