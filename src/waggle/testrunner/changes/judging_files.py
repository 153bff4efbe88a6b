"""Find the files by which a command judges the code, whatever those files contain. Pure.

`script_deps` takes a program for a test only if it looks like one. That suits a project's suite,
whose failures show a mistake. A goal's test is often one small script with a limit in it, and an
edit of that script goes unnoticed. So here every program whose exit status counts is the test.
"""

from __future__ import annotations

import glob
import posixpath
import re
from collections.abc import Iterator, Sequence

from msgspec import Struct

from waggle.testrunner.changes import path_classifier, script_deps
from waggle.testrunner.changes.command_trace import trace_commands
from waggle.testrunner.changes.file_tree import FileTree
from waggle.testrunner.ecosystems import MARKERS
from waggle.testrunner.ecosystems.project_files import collect_parent_dirs
from waggle.testrunner.ecosystems.readers.shell import SimpleCommand, join_path, parse_script

_INTERPRETER = re.compile(rf"{script_deps.INTERPRETERS}|sh|bash|zsh|source")
_SHELLS = frozenset({"sh", "bash", "zsh"})
_CODE_OPTIONS = frozenset({"-c", "-e", "-p", "--eval", "--print"})
_VALUE_OPTIONS = frozenset({"-r", "--require", "--import", "--loader", "-W", "-X", "-o"})
_OUTPUT_JUDGES = frozenset({"grep", "egrep", "fgrep", "diff", "cmp", "jq"})
_FILE_INSPECTORS = frozenset({"grep", "egrep", "fgrep", "test", "[", "[[", "cat", "wc", "jq"})
"""Programs whose arguments are what is tested."""
_PRODUCT_DIRS = frozenset({"app", "bin", "cmd", "exe", "internal", "lib", "pkg", "src"})
_MEASURING_DIR = re.compile(r"bench(?:es|marks?)?|perf(?:ormance)?|acceptance|checks?")
_PACKAGE_FILES = frozenset({"__init__.py", *MARKERS})


class JudgingFiles(Struct, frozen=True, kw_only=True):
    """What one command goes by, in addition to the files that are named like tests."""

    globs: tuple[str, ...] = ()
    """The programs that it runs, the directories that are their own, and the data that it names."""
    programs: tuple[str, ...] = ()
    """Those programs, and the test files that it names."""
    missing: tuple[str, ...] = ()
    """The programs and tests that it names and the tree lacks. A build may yet write them."""
    under_test: tuple[str, ...] = ()
    """The programs that it runs only for their output, and that therefore may change."""


def find_judging_files(tree: FileTree, command: str) -> JudgingFiles:
    """Return the files of `tree` by which `command` judges the others."""
    finder = _JudgingFileFinder(tree)
    finder.read_script(command, directory="", is_top_level=True)
    trace = trace_commands(tree, (command,))
    for path in sorted(trace.scripts)[: script_deps.SCRIPTS_READ_MAX]:
        text = script_deps.read_script_commands(
            path, lambda name: trace.reached_parts.get(name) or tree.read_text(name)
        )
        finder.read_script(text, posixpath.dirname(path), is_top_level=False)
    finder.programs.update(filter(script_deps.is_script, trace.scripts - MARKERS))
    return finder.summarize()


class _JudgingFileFinder:
    def __init__(self, tree: FileTree) -> None:
        self._paths = tree.paths
        self._directories = collect_parent_dirs(tree.paths)
        self.programs: set[str] = set()
        self._data: set[str] = set()
        self._own_directories: set[str] = set()
        self._missing: set[str] = set()
        self._under_test: set[str] = set()

    def summarize(self) -> JudgingFiles:
        """Return what the scripts that were read have named."""
        globs = set(map(glob.escape, self._data | self._missing))
        globs.update(f"{glob.escape(directory)}/**" for directory in self._own_directories)
        for program in self.programs:
            directory = posixpath.dirname(program)
            if self._is_own_directory(directory):
                globs.add(f"{glob.escape(directory)}/**")
            else:
                globs.add(glob.escape(program))
        return JudgingFiles(
            globs=tuple(sorted(globs)),
            programs=tuple(sorted(self.programs)),
            missing=tuple(sorted(self._missing)),
            under_test=tuple(sorted(self._under_test - self.programs)),
        )

    def read_script(self, text: str, directory: str, *, is_top_level: bool) -> None:
        """Note the files that the shell script `text` names."""
        commands = parse_script(text).commands
        for index, command in enumerate(commands):
            argv = _remove_recipe_prefix(command.argv)
            if not argv:
                continue
            if posixpath.basename(argv[0]) in _SHELLS and "-c" in argv[:-1]:
                self.read_script(argv[argv.index("-c") + 1], directory, is_top_level=is_top_level)
                continue
            # A script may run in its own directory, or in the root.
            starts = [join_path(directory, command.directory), command.directory]
            is_captured = _is_output_judged(text, commands, index)
            for word in _iter_program_words(argv):
                found = self._resolve_program(word, starts)
                self._add_programs(found, is_captured=is_captured)
                path = join_path(command.directory, word)
                # Otherwise an agent could write the test itself.
                if is_top_level and not (found or is_captured) and _is_named_like_program(path):
                    self._missing.add(path)
            if is_top_level and posixpath.basename(argv[0]) not in _FILE_INSPECTORS:
                self._add_arguments(argv[1:], command.directory)

    def _add_programs(self, paths: Sequence[str], *, is_captured: bool) -> None:
        for path in paths:
            if is_captured and not self._is_own_directory(posixpath.dirname(path)):
                self._under_test.add(path)
            else:
                self.programs.add(path)

    def _resolve_program(self, word: str, starts: Sequence[str]) -> list[str]:
        files = script_deps.list_module_files(word)
        names = {join_path(start, name) for start in starts for name in files}
        # As in `go run ./bench`.
        packages = {join_path(start, word) for start in starts} - {""}
        names.update(posixpath.join(package, "main.go") for package in packages)
        return sorted(names & self._paths)

    def _add_arguments(self, arguments: Sequence[str], directory: str) -> None:
        """Note the tests and the data among `arguments`. Other source code is under test."""
        for argument in arguments:
            word = argument.rpartition("=")[2].partition("::")[0]
            path = join_path(directory, word)
            if not _is_project_path(path):
                continue
            if path in self._directories:
                self._own_directories.update(filter(_is_measuring_dir, [path]))
                continue
            is_test = path_classifier.is_test_path(path)
            is_source = posixpath.splitext(path)[1] in path_classifier.SOURCE_SUFFIXES
            if path not in self._paths:
                if is_test:
                    self._missing.add(path)
            elif is_source and (is_test or _is_measuring_dir(posixpath.dirname(path))):
                # A runner that is not known here, such as locust, takes its test as an argument.
                self.programs.add(path)
            elif not (is_source or _is_prose_or_manifest(path)):
                self._data.add(path)

    def _is_own_directory(self, directory: str) -> bool:
        """Return whether `directory` belongs to a program in it, and not to the product."""
        if not directory or path_classifier.is_test_path(posixpath.join(directory, "any")):
            return False  # tests are protected anyway, and agents may add some
        if _is_measuring_dir(directory):
            return True
        if not _PRODUCT_DIRS.isdisjoint(directory.split("/")):
            return False
        return not any(posixpath.join(directory, name) in self._paths for name in _PACKAGE_FILES)


def _is_measuring_dir(directory: str) -> bool:
    return bool(_MEASURING_DIR.fullmatch(posixpath.basename(directory)))


def _remove_recipe_prefix(argv: Sequence[str]) -> Sequence[str]:
    return [argv[0].lstrip("@+-"), *argv[1:]] if argv else argv


def _iter_program_words(argv: Sequence[str]) -> Iterator[str]:
    """Yield the words of `argv` that name a file or a module to run."""
    if "/" in argv[0]:
        yield argv[0]
    for index, word in enumerate(argv):
        is_variable = index == 0 and word.startswith("$")  # it names an interpreter
        if is_variable or _INTERPRETER.fullmatch(posixpath.basename(word)):
            yield from _iter_interpreted_words(argv[index + 1 :])
            return
    if "run" in argv[1:3]:
        # A bare word after it is the name of a script in a manifest, and not of a file.
        words = _iter_interpreted_words(argv[argv.index("run") + 1 :])
        yield from (word for word in words if "." in word)


def _iter_interpreted_words(arguments: Sequence[str]) -> Iterator[str]:
    """Yield the script among an interpreter's `arguments`, and what it loads before that."""
    previous = ""
    for word in arguments:
        if word in _CODE_OPTIONS:
            return
        if not word.startswith("-") and word != "run":
            yield word
            if previous not in _VALUE_OPTIONS:
                return
        previous = word


def _is_output_judged(text: str, commands: Sequence[SimpleCommand], index: int) -> bool:
    """Return whether the script `text` goes by the output of its command number `index`."""
    command = commands[index]
    if f"$({command.text}" in text or f"<({command.text}" in text:
        return True
    if any(target not in {"/dev/null", "1", "2"} for target in command.redirections):
        return ">" in command.text
    while commands[index].operator in {"|", "|&"} and index + 1 < len(commands):
        index += 1
        if _OUTPUT_JUDGES.intersection(commands[index].argv[:1]):
            return True
    return False


def _is_project_path(path: str) -> bool:
    return bool(re.fullmatch(r"[\w.@+ /-]+", path)) and not path.startswith(("/", "../", "-"))


def _is_named_like_program(path: str) -> bool:
    has_suffix = posixpath.splitext(path)[1] in {*path_classifier.SOURCE_SUFFIXES, ".sh"}
    return _is_project_path(path) and has_suffix


def _is_prose_or_manifest(path: str) -> bool:
    return posixpath.basename(path) in MARKERS or path_classifier.is_prose(path, frozenset())
