"""Tell code from comments, and decide whether two versions of a file differ only in comments.

A wrong "yes" would hide a real change, so every doubt is answered with "no": an unknown language,
a file that does not parse, a comment that a tool obeys, or a construct that the lexer misreads.
"""

from __future__ import annotations

import ast
import functools
import hashlib
import posixpath
import re
from collections.abc import Iterator
from itertools import zip_longest
from typing import TYPE_CHECKING

from msgspec import Struct

from waggle.base.utils.parsing import parse_python_source

if TYPE_CHECKING:
    from pygments.lexer import Lexer

SOURCE_BYTES_MAX = 1024 * 1024
"""Larger files are not parsed."""
PYTHON_SUFFIXES = (".py", ".pyi")

_PYTHON_DIRECTIVE = re.compile(rb"^#!.*|^[ \t\f]*#.*coding[:=].*")
_DIRECTIVE = r"^#!|\r(?!\n|$)|[\x85\u2028\u2029]"
"""An interpreter line, or a character that ends a comment for the compiler but not the lexer."""
_HEREDOC = r"<<[-~<]?\s*[\"'\\`]?[A-Za-z_]"
_JS_DIRECTIVE = (
    r"^///|@(?:ts-|jsx|jest-|vitest-|flow|refresh|deno-|type\b|typedef)|[#@]__[A-Z_]+__"
    r"|webpack[A-Z]|@vite-|sourceMappingURL|(?:istanbul|[cv]8|node:coverage) (?:ignore|disable)"
)


class Syntax(Struct, frozen=True):
    """How to find the comments of a language."""

    lexer: str
    """The name of its Pygments lexer."""
    directive: str = ""
    """A pattern of comments that a compiler or runner obeys."""
    misread: str = ""
    """A pattern of files in which the lexer may mistake other text for a comment."""
    keep_from: str = ""
    """A pattern from whose first match onwards every comment counts as code."""


_C = Syntax("c", r"\\\s*$|\?\?/", keep_from=r'R"')
_CPP = Syntax("cpp", _C.directive)
_JAVASCRIPT = Syntax("javascript", _JS_DIRECTIVE, keep_from=r"(?:[(=>?:&]|return)\s*<[A-Za-z>]")
_TYPESCRIPT = Syntax("typescript", _JS_DIRECTIVE)
_SHELL = Syntax("bash", r"^#\s*bats\b", keep_from=_HEREDOC)
_SYNTAXES = {
    ".go": Syntax(
        "go",
        r"^//(?:[a-z0-9]+:\S|line |export |extern |\s*\+build)|^/\*line ",
        misread=r'(?m)^\s*(?:import\s*\(?\s*)?"C"',  # the comment above it is C code
        keep_from=r"(?i)(?://|/\*)\s*(?:unordered )?output:",
    ),
    ".rs": Syntax("rust"),
    **dict.fromkeys((".js", ".mjs", ".cjs", ".jsx"), _JAVASCRIPT),
    **dict.fromkeys((".ts", ".mts", ".cts"), _TYPESCRIPT),
    ".tsx": Syntax("typescript", _JS_DIRECTIVE, keep_from=_JAVASCRIPT.keep_from),
    **dict.fromkeys((".c", ".h"), _C),
    **dict.fromkeys((".cc", ".cpp", ".cxx", ".hh", ".hpp"), _CPP),
    ".java": Syntax("java", r"\\u"),
    ".kt": Syntax("kotlin", r"(?s)./\*"),  # block comments nest
    ".scala": Syntax("scala", r"^//>"),
    ".cs": Syntax("csharp", keep_from='"""'),
    ".swift": Syntax("swift", r"swift-tools-version", keep_from=r'"""|#"'),
    ".rb": Syntax(
        "ruby",
        r"(?i:frozen.string.literal|coding|warn.indent|shareable.constant.value)\s*[:=]",
        keep_from=rf"{_HEREDOC}|__END__",
    ),
    ".php": Syntax("php", r"\?>|^#\[|^/\*\*(?s:.*)@(?!param|return|throws|var)", keep_from="<<<"),
    **dict.fromkeys((".sh", ".bash", ".bats"), _SHELL),
    ".lua": Syntax("lua"),
    ".css": Syntax("css"),
}
_LEXERS = {
    **dict.fromkeys((*PYTHON_SUFFIXES, ".pyx", ".pxd"), "python"),
    **dict.fromkeys((".yml", ".yaml"), "yaml"),
    **dict.fromkeys((".ex", ".exs"), "elixir"),
    ".toml": "toml", ".cfg": "ini", ".ini": "ini", ".sql": "sql", ".dart": "dart", ".pl": "perl",
    ".pm": "perl", ".r": "r", ".hs": "haskell", ".zig": "zig", ".tf": "terraform",
    ".groovy": "groovy", ".html": "html", ".vue": "html", ".svelte": "html", ".scss": "scss",
}  # fmt: skip
"""Lexers that are good enough to compare two changes, but not to prove that one is harmless."""
_CODE_TOKEN = re.compile(r"\w+|\S")
_STRING_TOKEN = re.compile(r"\w+|[^\r]")
REDUCED_FILES_CACHED = 32
_RUST_DOC = re.compile(r"\s*(?://[/!]|/\*[*!])")
_RUST_EXAMPLE = re.compile(r"```|~~~")
_RUST_INDENTED_EXAMPLE = re.compile(r"\s*//[/!](?: {4}| ?\t)")


CodeLine = tuple[str, ...]
"""The tokens of one line."""


class ReducedCode(Struct, frozen=True):
    """A file without its comments and layout."""

    lines: tuple[CodeLine, ...]
    digest: bytes
    """Equal for files that differ only in comments, or in layout that has no meaning."""


@functools.lru_cache(REDUCED_FILES_CACHED)  # the candidates of a task share their base
def reduce_to_code(path: str, content: bytes, *, may_parse: bool) -> ReducedCode:
    """Return the code in the file `path`. Unless `may_parse`, each whole line is one token."""
    if not may_parse:
        whole_lines = ((line.decode(errors="replace"),) for line in content.splitlines())
        return ReducedCode(tuple(whole_lines), hashlib.sha256(content).digest())
    text, suffix = content.decode(errors="replace"), posixpath.splitext(path)[1].lower()
    syntax = _SYNTAXES.get(suffix) or Syntax(_LEXERS.get(suffix, "text"))
    rows = _split_code_lines(syntax, text.replace("\r\n", "\n"))
    lines = tuple(tuple(row) for row in rows if row)
    program: object = _normalize_python(content) if suffix in PYTHON_SUFFIXES else None
    if program is None and suffix in _SYNTAXES:
        program = [token for line in lines for token in line]
    elif program is None:  # indentation may have a meaning
        widths = (len(line) - len(line.lstrip()) for line in text.split("\n"))
        program = [(width, row) for width, row in zip(widths, rows, strict=False) if row]
    return ReducedCode(lines, hashlib.sha256(ascii(program).encode()).digest())


def _split_code_lines(syntax: Syntax, text: str) -> list[list[str]]:
    """Return the tokens of each line of `text`, with one kind of quotation mark."""
    rows: list[list[str]] = [[]]
    for _, kind, value in iterate_tokens(syntax, text):
        is_code = kind != "comment" or (syntax.directive and re.search(syntax.directive, value))
        pattern = _STRING_TOKEN if kind == "string" else _CODE_TOKEN
        for number, part in enumerate(value.replace('"', "'").split("\n")):
            if number:
                rows.append([])
            if is_code:
                rows[-1] += pattern.findall(part)
    return rows


def differs_only_in_comments(path: str, before: bytes, after: bytes) -> bool:
    """Return whether the two contents of `path` are the same program.

    Python docstrings count as comments, including their doctests, which `inline_tests` compares.
    """
    if before == after:
        return True
    if max(len(before), len(after)) > SOURCE_BYTES_MAX:
        return False
    if path.endswith(PYTHON_SUFFIXES):
        program = _normalize_python(before)
        return program is not None and program == _normalize_python(after)
    syntax = _SYNTAXES.get(posixpath.splitext(path)[1])
    if syntax is None:
        return False
    try:
        programs = [_iterate_code(syntax, content.decode()) for content in (before, after)]
        return all(old == new for old, new in zip_longest(*programs))
    except ValueError:  # not UTF-8, or not understood by the lexer
        return False


def has_known_comment_syntax(path: str) -> bool:
    """Return whether comments can be distinguished from code in the language of `path`."""
    return path.endswith((*PYTHON_SUFFIXES, *_SYNTAXES))


def iterate_tokens(syntax: Syntax, text: str) -> Iterator[tuple[int, str, str]]:
    """Yield the offset, kind (comment, string, error or code) and text of each token."""
    for offset, token, value in _load_lexer(syntax.lexer).get_tokens_unprocessed(f"{text}\n"):
        yield offset, _get_token_kind(tuple(token)), value


def parse_python(source: bytes) -> ast.Module | None:
    """Return the syntax tree of `source`, or None if this interpreter cannot parse it."""
    if len(source) > SOURCE_BYTES_MAX:
        return None
    try:
        return parse_python_source(source)
    except SyntaxError, ValueError, RecursionError, MemoryError:  # callers assume the worst
        return None


@functools.cache
def _get_token_kind(token_type: tuple[str, ...]) -> str:
    match token_type:
        case ("Comment", "Preproc" | "PreprocFile", *_):
            return "code"
        case ("Comment", *_) | ("Literal", "String", "Doc", *_):
            return "comment"
        case ("Literal", "String", *_):
            return "string"
    return "error" if token_type == ("Error",) else "code"


@functools.cache
def _load_lexer(name: str) -> Lexer:
    from pygments.lexers import get_lexer_by_name

    return get_lexer_by_name(name)


def _normalize_python(source: bytes) -> tuple[list[bytes], str] | None:
    """Return the directives and the syntax tree of `source`, without docstrings."""
    tree = parse_python(source)
    if tree is None:
        return None
    if b"__doc__" not in source:  # otherwise the program reads its docstrings
        for node in ast.walk(tree):
            holders = (ast.Module, ast.ClassDef, ast.FunctionDef, ast.AsyncFunctionDef)
            if isinstance(node, holders):
                node.body = [
                    statement for statement in node.body if not _is_string_statement(statement)
                ]
    directives = [line for line in source.splitlines()[:2] if _PYTHON_DIRECTIVE.match(line)]
    try:
        return directives, ast.dump(tree)
    except RecursionError, ValueError:  # nested too deeply, or an enormous integer
        return None


def _is_string_statement(statement: ast.stmt) -> bool:
    value = statement.value if isinstance(statement, ast.Expr) else None
    return isinstance(value, ast.Constant) and isinstance(value.value, str)


def _iterate_code(syntax: Syntax, text: str) -> Iterator[str]:
    """Yield the tokens of `text` that are code, and the spacing between them.

    Line breaks and indentation matter in several languages, so only their number is ignored.
    Raises ValueError if the lexer cannot be trusted with the text.
    """
    if syntax.misread and re.search(syntax.misread, text):
        raise ValueError("Comments may be code in this file.")
    doubtful = re.search(syntax.keep_from, text) if syntax.keep_from else None
    directive = re.compile("|".join(filter(None, (_DIRECTIVE, syntax.directive))))
    gap, started, in_example = "", False, False
    for offset, kind, value in iterate_tokens(syntax, text):
        if kind == "error":
            raise ValueError("The lexer does not understand this file.")
        is_trusted = doubtful is None or offset + len(value) <= doubtful.start()
        # A comment marker in the middle of a word may be part of a regular expression or a URL.
        is_comment = kind == "comment" and (not started or bool(gap) or text[offset - 1] == "\n")
        if is_comment and syntax.lexer == "rust" and _RUST_DOC.match(value):
            fences = len(_RUST_EXAMPLE.findall(value))
            is_comment = not (in_example or fences or _RUST_INDENTED_EXAMPLE.match(value))
            is_comment = is_comment and value.lstrip().startswith("//")
            in_example ^= fences % 2 == 1
        if is_trusted and is_comment and not directive.search(value):
            gap += "\n" if "\n" in value else " "
        elif is_trusted and kind == "code" and not value.strip():
            gap += value
        else:
            if gap and started:
                yield gap[gap.rindex("\n") :] if "\n" in gap else " "
            gap = "\n" if kind == "comment" and value.endswith("\n") else ""
            yield value.removesuffix(gap)
            started = True
