"""What a task's test commands lead to: scripts that they run, include, or compare results with.

A command's words are read, and those of the scripts that it calls, as far as `STEPS` deep. A
program that is tested is named by commands too, so source counts only where it is run or given to
a runner, and says itself that it tests something. So does a shell's script that is included, or
whose output is used: where its exit status counts, it is part of the test. What is compiled to test
is named by no command: it tells itself by its name and its main function.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Collection, Iterable, Iterator

from waggle.exam.ecosystems import ECOSYSTEMS
from waggle.exam.typed import folder_of
from waggle.exam.work import PLAIN_PROSE, SOURCE, is_test

STEPS = 4
READ_MAX = 200
"""So many scripts are read at most."""
_CALLERS = [
    (re.compile(rf"\b{program}\b"), files) for one in ECOSYSTEMS for program, files in one.callers
]
_INTERPRETERS = "|".join(program for one in ECOSYSTEMS for program in one.interpreters)
_RUNNERS = "|".join(runner for one in ECOSYSTEMS for runner in one.runners)
_WORD = re.compile(r"[\w.@+/-]+")
_SHELL = (".sh", ".bash", ".zsh", ".fish", ".mk", ".ps1", ".bat", ".cmd")
_RUN = re.compile(
    rf"(?:^|[\s;&|('\"`/])(?:{_INTERPRETERS}|sh|bash|zsh|source|include|\.)"
    r"(?:\s+-[\w-]+(?:=\S+)?)*(?:\s+run)?\s+['\"]?([\w./-]+)|(?<!\S)(\./[\w./-]+)",
    re.MULTILINE,
)
"""What an interpreter, a shell or make is given to run."""
_GIVEN = re.compile(rf"\b(?:{_RUNNERS})\b([^|;&\n]*)")
"""What a runner is given."""
_SOURCE = re.compile("|".join(one.tested for one in ECOSYSTEMS if one.tested))
"""Of that, what is no test: source that is measured or tested."""
_TESTED = re.compile(
    r"\b[ef]?grep(?:\s+-[a-eg-zA-Z]+)*\s+(?:'[^'\n]*'|\"[^\"\n]*\"|[\w.]+)((?:[ \t]+[\w./-]+)+)"
    r"|(?:\$\(|`)\s*(?:\w*sh\s+)?([\w./-]+)"
    r"|(?:\b\w*sh\s+([\w./-]+)|(?<![^\s;&(])(\./[\w./-]+))(?=[^|;&\n]*\|(?!\|))"
)
"""What is searched for words, and programs that are run for their output: in $(...) or a pipe."""
_INCLUDED = re.compile(r"(?<![^\s;&|(])(?:\.|source)\s([^|;&\n]+)")
_COMPARED = re.compile(r"(?:\b(?:diff|cmp|comm)\b|=\s*\"?\$\((?:cat\b|<))([^|;&\n]*)")
_HELPER = re.compile(r"(?:setup|preload|register|hooks?|reporter|environment|global)[^/]*$")
"""How files are named that a runner loads before the tests, where its settings name them."""
_HELPED = re.compile("|".join(one.helpers for one in ECOSYSTEMS if one.helpers))
_PROGRAMS = [one.test_programs for one in ECOSYSTEMS if one.test_programs]
_NAMED_AS = ("{0}", *(form for one in ECOSYSTEMS for form in one.named_as))
_TESTS = re.compile(
    "|".join([r"\bassert|\bexpect\b", *(one.test_source for one in ECOSYSTEMS if one.test_source)])
)
"""Words of source that tests something."""
_ORDERS = re.compile(
    rf"\b(?:diff|cmp|comm|{_RUNNERS}|{_INTERPRETERS}"
    rf"|{'|'.join(program for one in ECOSYSTEMS for program, _ in one.callers)})\b"
    r"|\b(?:check|expect|fail|test|verify)\w*\s*\(\)"
)
"""Words of a shell's script that has others test, or is there for tests."""
_SCRIPT_NAME = re.compile(r"(?:^|[/_.-])(?:ci|checks?|tests?|spec|verify)\b", re.IGNORECASE)


def led_to(
    commands: Iterable[str], paths: Collection[str], read: Callable[[str], str]
) -> frozenset[str]:
    """Files among `paths` that decide what the commands test; `read` gives their text."""
    trail = _ScriptTracer(paths, read)
    texts = [(folder_of(command), command) for command in commands]
    texts += [("", read(path)) for path in paths if _HELPED.fullmatch(path)]
    compiled = ((path, text) for file, text in _PROGRAMS for path in paths if re.search(file, path))
    found = {path for path, text in compiled if not is_test(path) and re.search(text, read(path))}
    for _ in range(STEPS):
        new = {path for folder, text in texts for path in trail.named(text, folder)} - found
        found |= new
        texts = [
            (posixpath.dirname(path), read_orders(path, read)) for path in sorted(new)[:READ_MAX]
        ]
    return frozenset(found)


def searched(texts: Iterable[tuple[str, str]], paths: Collection[str]) -> frozenset[str]:
    """Files that texts of commands search for words, or run for their output alone.

    They are what is tested, though nothing else tells them from what tests. Each text comes with
    the folder that it stands in.
    """
    found, others = set[str](), set[str]()
    for folder, text in texts:
        for names, words in (
            (found, _words(_TESTED, text)),
            (others, _WORD.findall(_TESTED.sub(" ", text))),
        ):
            names.update(
                posixpath.normpath(posixpath.join(top, word))
                for word in words
                for top in ("", folder)
            )
    return frozenset(found.intersection(paths) - others)


class _ScriptTracer:
    """Finds what texts of commands lead to among the files of a project."""

    def __init__(self, paths: Collection[str], read: Callable[[str], str]) -> None:
        self._paths = paths
        self._read = read
        self._scripts = {posixpath.basename(path): path for path in paths if path.endswith(_SHELL)}

    def named(self, text: str, folder: str) -> Iterator[str]:
        """What a text in `folder` leads to."""
        for program, files in _CALLERS:
            if program.search(text):
                yield from self._files(files, folder)
        rest = _INCLUDED.sub(" ", _TESTED.sub(" ", text))
        scripts = self._named_scripts(rest, folder)
        yield from scripts
        yield from filter(self._gives_orders, self._named_scripts(text, folder) - scripts)
        yield from self._files(_words(_COMPARED, text), folder)
        given = _words(_GIVEN, _SOURCE.sub("", text))
        yield from filter(self._tests, self._files([*given, *_words(_RUN, text)], folder))

    def _named_scripts(self, text: str, folder: str) -> set[str]:
        words = _WORD.findall(text)
        # Where a script finds its own folder: "$(dirname "$0")/lib.sh".
        names = map(posixpath.basename, words)
        beside = {self._scripts[name] for name in names if name in self._scripts}
        return beside.union(filter(is_script, self._files(words, folder)))

    def _files(self, words: Iterable[str], folder: str) -> Iterator[str]:
        return (path for word in words for path in _places(word, folder) if path in self._paths)

    def _gives_orders(self, path: str) -> bool:
        return self._tests(path) or bool(_ORDERS.search(self._read(path)))

    def _tests(self, path: str) -> bool:
        return bool(_SCRIPT_NAME.search(path) or _TESTS.search(self._read(path)))


def is_script(path: str) -> bool:
    """Tell whether a file is named in order to be run: a shell's, or one that names no language."""
    name = posixpath.basename(path)
    plain = "." not in name and not PLAIN_PROSE.fullmatch(name)
    return path.endswith(_SHELL) or plain or bool(_HELPER.match(name))


def _words(part: re.Pattern[str], text: str) -> list[str]:
    groups = ("".join(filter(None, found.groups())) for found in part.finditer(text))
    return [word for group in groups for word in _WORD.findall(group)]


def _places(word: str, folder: str) -> set[str]:
    """Where the file of a word may be: as a path or as a module, from the top or beside."""
    names = {form.format(word, word.replace(".", "/")) for form in _NAMED_AS}
    tops = ("", folder)
    return {posixpath.normpath(posixpath.join(top, name)) for name in names for top in tops}


def read_orders(path: str, read: Callable[[str], str]) -> str:
    """What a script orders to be run; code that tests something orders in its own words."""
    ending = posixpath.splitext(path)[1]
    if ending in SOURCE and ending not in _SHELL:
        return ""
    text = read(path)
    said = (one.orders(path, text) for one in ECOSYSTEMS)
    return next((orders for orders in said if orders is not None), text)
