"""Find the tracked files that the result of a setup command depends on.

The command is read, not run, and so are the scripts that it runs. A step that only installs
packages or moves files depends on the files and directories that it names. Any other step may
compile or copy the project's own source, so it depends on the whole tree. That costs time, whereas
a missed input would let tests run an older tree's code.
"""

from __future__ import annotations

import itertools
import posixpath
import re
from collections.abc import Mapping, Sequence

from msgspec import Struct

from waggle.isolation.worktree.commits import LINK, SUBMODULE
from waggle.testrunner.changes.commit_files import CommitFiles
from waggle.testrunner.changes.path_classifier import SOURCE_SUFFIXES
from waggle.testrunner.ecosystems.packages import installers, scripts
from waggle.testrunner.ecosystems.packages.formats import find_format
from waggle.testrunner.ecosystems.project_files import collect_parent_dirs
from waggle.testrunner.ecosystems.readers.shell import (
    SCRIPT_CHARS_MAX,
    SUBSTITUTION,
    parse_script,
)

STEPS_MAX = 2000
"""A setup with more commands and files to follow depends on the whole tree."""
_PREFIXES = frozenset(("exec", "env", "command", "export", "local", "readonly"))
_READS_NO_DIRECTORY = frozenset(
    ("echo", "printf", "true", "false", ":", "exit", "return", "set", "unset", "test", "[", "[[",
     "mkdir", "rm", "rmdir", "touch", "chmod", "sleep", "read", "dirname", "basename", "pwd",
     "which", "date", "uname", "umask", "shift", "break", "continue", "realpath", "mktemp", "popd")
)  # fmt: skip
_READS_ITS_ARGUMENTS = frozenset(
    ("for", "cat", "cp", "mv", "ln", "ls", "install", "tar", "unzip", "gunzip", "curl", "wget",
     "grep", "sed", "cut", "sort", "uniq", "head", "tail", "tr", "tee", "wc", "jq", "cmp",
     "sha256sum")
)  # fmt: skip
_SHELLS = frozenset(("sh", "bash", "dash", "zsh", ".", "source"))
_VARIABLE = re.compile(r"\$(?:\{(\w+)[^{}$]{0,200}\}|(\w+|[@<^*?]))")
_UNKNOWN = "\x01"
"""Replaces the part of a word that is known only when the command runs."""
_PATH = re.compile(rf"[\w.@+/*?{_UNKNOWN}-]+")


class SetupInputs(Struct, frozen=True, kw_only=True):
    """What a setup command reads and creates."""

    paths: frozenset[str]
    """The tracked files that it is known to read."""
    whole_tree: bool
    """Whether it may read any other file too."""
    only_downloads: bool
    """Whether it is known to generate nothing."""
    created: frozenset[str]
    """The directories that it creates."""
    environment_names: frozenset[str]
    """The names of the package directories that its installers fill, wherever they are."""
    external_scripts: tuple[str, ...] = ()
    """The text of the scripts outside the repository that it runs."""
    unknown_step: str = ""
    """The first command because of which it may read the whole tree, if a single one is."""


def find_setup_inputs(
    command: str, files: CommitFiles, external: Mapping[str, str] | None = None
) -> SetupInputs:
    """Return what `command` depends on when it runs in the root of a commit's tree.

    `external` has the text of files outside the repository that it names, by absolute path.
    """
    tracer = _SetupTracer(files, external or {})
    tracer.trace_shell(command, "")
    return SetupInputs(
        paths=frozenset(tracer.inputs),
        whole_tree=tracer.whole_tree,
        only_downloads=tracer.only_downloads,
        created=frozenset(tracer.created),
        environment_names=frozenset(tracer.environment_names),
        external_scripts=tuple(tracer.external_scripts),
        unknown_step=tracer.unknown_step,
    )


class _SetupTracer:
    def __init__(self, files: CommitFiles, external: Mapping[str, str]) -> None:
        self._files = files
        self._external = external
        self.external_scripts: list[str] = []
        self._paths = list(files.entries)
        self._tree_directories = collect_parent_dirs(self._paths)
        self._seen: set[tuple[str, ...]] = set()
        self._variables = {"PWD": "."}
        self._directories = {""}
        """Everywhere a relative path may start. Tracking `cd` exactly would need a shell."""
        self.whole_tree = False
        self.unknown_step = ""
        self.only_downloads = True
        self.environment_names: set[str] = set()
        self.created: set[str] = set()
        self.inputs = {
            path
            for path, entry in files.entries.items()
            if entry.mode == SUBMODULE or installers.is_installer_input(path)
        }
        for path in sorted(self.inputs):
            self._add_link_target(path)

    def _mark_step_visited_if_new(self, *step: str) -> bool:
        """Return whether a step is still to be traced, and count it."""
        if len(self._seen) >= STEPS_MAX or sum(map(len, step)) > SCRIPT_CHARS_MAX:
            self.whole_tree = True
            return False
        is_new = step not in self._seen
        self._seen.add(step)
        return is_new

    def trace_shell(self, text: str, directory: str) -> None:
        """Trace shell commands that start in `directory`."""
        self._directories.add(directory)
        if not self._mark_step_visited_if_new("shell", text, *sorted(self._directories)):
            return
        script = parse_script(text)
        self.whole_tree |= not script.is_complete
        try:
            for command in script.commands:
                argv = command.argv or ["cat"]  # "done < deps.txt" reads that file
                was_known = not self.whole_tree
                self._trace_command([*command.assignments, *argv, *command.redirections])
                if was_known and self.whole_tree:
                    self.unknown_step = self.unknown_step or " ".join(argv)
        except ValueError, RecursionError:  # endless expansion or nesting
            self.whole_tree = True

    def _trace_command(self, raw_argv: Sequence[str]) -> None:
        argv = [part for word in raw_argv for part in self._expand_variables(word)]
        while argv and (argv[0] in _PREFIXES or re.match(r"\w+=", argv[0])):
            name, is_assignment, value = argv.pop(0).partition("=")
            if is_assignment:
                self._variables[name] = value
                self._add_named_files([value], contents=False)
        if not argv or not self._mark_step_visited_if_new(
            "command", *argv, *sorted(self._directories)
        ):
            return
        program, arguments = posixpath.basename(argv[0]), argv[1:]
        if program != "cd" and not installers.DOWNLOAD.match(" ".join(argv)):
            self.only_downloads = False
        is_interpreter = installers.INTERPRETER.fullmatch(program) is not None
        if is_interpreter and arguments[:1] == ["-m"] and arguments[1:]:
            self._trace_command(arguments[1:])
        elif program in _SHELLS or is_interpreter:
            self._trace_interpreter(arguments, is_shell=not is_interpreter)
        elif program in {"cd", "pushd"}:
            self._enter_directory(arguments[-1] if arguments else "")
        elif argv[0] in self._external or ("/" in argv[0] and self._resolve_files(argv[0])):
            self._trace_script(argv[0], arguments, is_shell=None)
        elif program in _READS_NO_DIRECTORY or program in _READS_ITS_ARGUMENTS:
            self._trace_utility(program, arguments)
        else:
            self._trace_installer_or_task_runner([program, *arguments])

    def _expand_variables(self, word: str) -> list[str]:
        word = word.replace(SUBSTITUTION, _UNKNOWN)
        expanded = _VARIABLE.sub(lambda m: self._variables.get(m[1] or m[2], _UNKNOWN), word)
        if len(expanded) > SCRIPT_CHARS_MAX:
            raise ValueError("The word is too long.")
        return expanded.split() if _VARIABLE.fullmatch(word) else [expanded]

    def _enter_directory(self, word: str) -> None:
        self._directories.update(self._resolve_paths(word) & self._tree_directories)

    def _trace_utility(self, program: str, arguments: Sequence[str]) -> None:
        if program == "mkdir":
            self.created.update(path for word in arguments for path in self._resolve_paths(word))
        if program in {"cp", "mv", "ln", "install"} and arguments[-1:] in (["."], ["./"]):
            arguments = arguments[:-1]  # the destination
        self._add_named_files(arguments, contents=program in _READS_ITS_ARGUMENTS)

    def _trace_interpreter(self, arguments: Sequence[str], *, is_shell: bool) -> None:
        options = list(itertools.takewhile(lambda word: word.startswith("-"), arguments))
        operands = arguments[len(options) :]
        if not operands:
            self.whole_tree |= not {"--version", "-V", "-v"}.intersection(options)
        elif not any(re.fullmatch(r"-\w*c" if is_shell else "-[ce]", word) for word in options):
            self._trace_script(operands[0], operands[1:], is_shell=is_shell)
        elif is_shell:
            self.trace_shell(operands[0], "")
        else:
            self._trace_non_shell_script(operands[0])
            self._add_named_files(operands[1:], contents=True)

    def _trace_script(self, word: str, arguments: Sequence[str], *, is_shell: bool | None) -> None:
        """Trace a script that is run. With `is_shell` None, its first line decides."""
        self._add_named_files(arguments, contents=True)
        if word in self._external:
            self.external_scripts.append(self._external[word])
            self._trace_script_text(self._external[word], "", is_shell=is_shell)
            return
        paths = self._resolve_files(word)
        self.whole_tree |= not paths and not word.endswith("/bin/activate")
        for path in paths:
            self.inputs.add(path)
            self.whole_tree |= self._files.read_bytes(path) is None
            text = self._files.read_text(path)
            self._trace_script_text(text, posixpath.dirname(path), is_shell=is_shell)

    def _trace_script_text(self, text: str, directory: str, *, is_shell: bool | None) -> None:
        if is_shell or (is_shell is None and re.match(r"(?!#!)|#!.*\b\w*sh\b", text)):
            self.trace_shell(text, directory)
        else:
            self._directories.add(directory)
            self._trace_non_shell_script(text)

    def _trace_non_shell_script(self, text: str) -> None:
        """Trace a program that is not a shell script, by its string literals and imports."""
        if installers.BUILDS_OR_RUNS.search(text):
            self.whole_tree = True
        if not self._mark_step_visited_if_new("program", text):
            return
        literals = re.findall(r"[\"']([\w.@+/*-]+)[\"']", text)
        self._add_named_files([word for word in literals if word.strip("./*")], contents=True)
        imports = " ".join(re.findall(r"(?m)\b(?:import|from) ([\w., ]+)", text))
        modules = [name.strip(".").replace(".", "/") for name in re.findall(r"[\w.]+", imports)]
        self._add_named_files(modules, contents=True)
        for name, form in itertools.product((*literals, *modules), ("{}", *installers.IMPORTED_AS)):
            for path in self._resolve_files(form.format(name)):
                self.inputs.add(path)
                if posixpath.splitext(path)[1] in SOURCE_SUFFIXES:
                    self._directories.add(posixpath.dirname(path))
                    self._trace_non_shell_script(self._files.read_text(path))

    def _trace_installer_or_task_runner(self, argv: Sequence[str]) -> None:
        """Trace a package manager or task runner. Anything else depends on the whole tree."""
        entries, read = self._files.entries, self._files.read_text
        installer = installers.find_installer(argv)
        if installer is None:
            tasks = {
                d: scripts.expand_task_runner_command(argv, d, entries, read)
                for d in self._directories
            }
            self.whole_tree |= None in tasks.values()
            for directory, text in sorted(tasks.items()):
                self.trace_shell(text or "", directory)
            return
        self._add_installer_arguments(argv[1:])
        self.inputs.update(installers.list_compiled_sources(installer, self._paths))
        self.environment_names.update(installers.list_environment_names(argv))
        for word in installers.list_created_directories(argv):
            self.created.update(self._resolve_paths(word))
        for directory in sorted(self._directories):
            for name in installer.manifests:
                for local in installers.list_local_paths(read(posixpath.join(directory, name))):
                    self._add_path(posixpath.normpath(posixpath.join(directory, local)))
            for place, hook in scripts.list_install_hooks(argv, directory, entries, read):
                self.trace_shell(hook, place)

    def _add_installer_arguments(self, arguments: Sequence[str]) -> None:
        parts = [part for word in arguments for part in re.sub(r"\[.*", "", word).split("=", 1)]
        for option, word in itertools.pairwise(["", *parts]):
            if option in installers.IN_PLACE_OPTIONS:
                self._enter_directory(word.removeprefix("file:"))
            elif option not in installers.NAME_OPTIONS:
                self._add_named_files([re.sub(r"^-[rcf]", "", word)], contents=True)

    def _add_named_files(self, arguments: Sequence[str], *, contents: bool) -> None:
        """Add the files that `arguments` name, and with `contents` also what they hold or list."""
        for word in arguments:
            # The whole word may be a path with unusual characters.
            for name in {word, *_PATH.findall(word)} - {""}:
                files = self._resolve_files(name)
                self.inputs.update(files)
                if contents:
                    for path in (*files, *sorted(self._resolve_paths(name))):
                        self._add_path(path)

    def _add_path(self, path: str) -> None:
        if path in {"", "."}:
            self.whole_tree = True
        elif path in self._files.entries:
            self._add_file(path)
        elif path in self._tree_directories:
            self.inputs.update(name for name in self._paths if name.startswith(f"{path}/"))

    def _add_file(self, path: str) -> None:
        """Add a file. If it is a list of packages or paths, add what it names too."""
        self.inputs.add(path)
        self._add_link_target(path)
        ending = posixpath.splitext(path)[1]
        is_structured = find_format(path) is not None and ending not in {".txt", ".in"}
        if (
            self.whole_tree
            or ending in SOURCE_SUFFIXES
            or is_structured
            or not self._mark_step_visited_if_new("list", path)
        ):
            return
        text = self._files.read_text(path)
        if "\0" in text:  # an archive
            return
        text = re.sub(r"(?m)(?:^|(?<=\s))#.*|--hash[= ]\S+", "", text)
        self.whole_tree |= len(text) > SCRIPT_CHARS_MAX
        self._directories.add(posixpath.dirname(path))
        self._add_installer_arguments(text[:SCRIPT_CHARS_MAX].split())

    def _add_link_target(self, path: str) -> None:
        if self._files.entries[path].mode == LINK and self._mark_step_visited_if_new("link", path):
            target = posixpath.join(posixpath.dirname(path), self._files.read_text(path))
            self._add_path(posixpath.normpath(target))

    def _resolve_paths(self, word: str) -> set[str]:
        """Return the paths from the root of the tree that a word may mean; the root is ""."""
        if word.startswith(f"{_UNKNOWN}/"):  # "$(dirname "$0")/lib.sh"
            word = word[2:]
        if not word or word.startswith(("/", "-", _UNKNOWN)):
            return set()
        paths = {posixpath.normpath(posixpath.join(start, word)) for start in self._directories}
        return {"" if path == "." else path for path in paths if not path.startswith("..")}

    def _resolve_files(self, word: str) -> list[str]:
        """Return the tracked files that a word may mean, as a path or as a glob."""
        matches = []
        for path in sorted(self._resolve_paths(word)):
            if match := re.search(rf"[*?{_UNKNOWN}]", path):
                # Everything from the first wildcard to the last one is taken to match anything.
                start, end = path[: match.start()], re.split(rf"[*?{_UNKNOWN}]", path)[-1]
                matches += [p for p in self._paths if p.startswith(start) and f"{end}/" in f"{p}/"]
            elif path in self._files.entries:
                matches.append(path)
        return matches
