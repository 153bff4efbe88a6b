"""Syntax highlighting that returns plain text pieces, never HTML, for templates to escape."""

from __future__ import annotations

import posixpath
from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from itertools import pairwise

from pygments.lexer import Lexer
from pygments.lexers import get_lexer_by_name
from pygments.token import Comment, Keyword, Name, Number, Operator, String

from waggle.interfaces.web.diff_align import Span

LINES_MAX = 2000
CHARS_MAX = 60_000
"""Larger inputs are not highlighted, because crafted input can make a lexer very slow."""
_LANGUAGES = {
    "bash": ".bash .sh", "c": ".c .h", "cpp": ".cc .cpp .hpp", "csharp": ".cs", "css": ".css",
    "docker": "Dockerfile", "elixir": ".ex .exs", "go": ".go", "html": ".html", "ini": ".cfg .ini",
    "java": ".java", "javascript": ".cjs .js .jsx .mjs", "json": ".json", "kotlin": ".kt",
    "lua": ".lua", "make": ".mk Makefile", "markdown": ".md", "php": ".php",
    "python": ".py .pyi", "ruby": ".rb Gemfile Rakefile", "rust": ".rs", "scala": ".scala",
    "scss": ".scss", "sql": ".sql", "swift": ".swift", "toml": ".toml", "typescript": ".ts .tsx",
    "xml": ".xml", "yaml": ".yaml .yml",
}  # fmt: skip
_LANGUAGE_BY_SUFFIX = {
    ending: name for name, endings in _LANGUAGES.items() for ending in endings.split()
}
_CSS_CLASS_BY_TOKEN = (
    (Comment, "c"), (String, "s"), (Number, "m"), (Keyword, "k"), (Operator.Word, "k"),
    (Name.Function, "f"), (Name.Class, "f"), (Name.Tag, "f"),
)  # fmt: skip


def detect_language(path: str) -> str:
    """Return the language for a file name, or an empty string if it is not supported."""
    name = posixpath.basename(path)
    return _LANGUAGE_BY_SUFFIX.get(name) or _LANGUAGE_BY_SUFFIX.get(
        posixpath.splitext(name)[1].lower(), ""
    )


@lru_cache(64)
def _get_lexer(name: str) -> Lexer:
    return get_lexer_by_name(name)


def highlight_lines(language: str, lines: tuple[str, ...]) -> Sequence[Sequence[tuple[str, str]]]:
    """Split each line into (CSS class, text) runs. Large inputs are left unstyled."""
    text = "\n".join(lines)
    if not language or len(lines) > LINES_MAX or len(text) > CHARS_MAX:
        return [[("", line)] if line else [] for line in lines]
    highlighted: list[list[tuple[str, str]]] = [[]]
    for css_class, fragment in _iter_token_runs(_get_lexer(language), text):
        first, *rest = fragment.split("\n")
        if first:
            highlighted[-1].append((css_class, first))
        highlighted += [[(css_class, line)] if line else [] for line in rest]
    return highlighted


def _iter_token_runs(lexer: Lexer, text: str) -> Iterator[tuple[str, str]]:
    """Yield all of `text` as runs. Avoid `get_tokens`, which strips invisible characters."""
    run_class, run, offset = "", "", 0
    for start, token, fragment in lexer.get_tokens_unprocessed(text):
        if start != offset:  # the lexer skipped or repeated text, so leave the rest unstyled
            break
        offset += len(fragment)
        css_class = (
            run_class
            if fragment.isspace()
            else next((k for t, k in _CSS_CLASS_BY_TOKEN if token[: len(t)] == t), "")
        )
        if css_class != run_class and run:
            yield run_class, run
            run = ""
        run_class, run = css_class, run + fragment
    yield run_class, run
    yield "", text[offset:]


def split_runs_at_marks(
    runs: Iterable[tuple[str, str]], marks: Sequence[Span]
) -> list[tuple[str, bool, str]]:
    """Split a line's runs at the edges of `marks` into (CSS class, is marked, text) pieces."""
    pieces, offset = [], 0
    for css_class, text in runs:
        cuts = {0, len(text)}
        cuts.update(cut - offset for mark in marks for cut in mark if 0 < cut - offset < len(text))
        boundaries = sorted(cuts)
        for begin, end in pairwise(boundaries):
            is_marked = any(first <= offset + begin < last for first, last in marks)
            pieces.append((css_class, is_marked, text[begin:end]))
        offset += len(text)
    return pieces
