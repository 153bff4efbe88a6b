"""Read makefiles: their rules, and the part of them that a command can reach."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable, Mapping

from msgspec import Struct

PROGRAM = re.compile(r"(?:\bg?make\b|\$[({]MAKE[)}])([^;&|\n]*)")
FILE = re.compile(r"(?:.*/)?(?:(?:GNUm|[mM])akefile|[^/]*\.mk)")
MAKEFILES = ("GNUmakefile", "makefile", "Makefile")
_VARIABLE_DEPTH_MAX = 5
_EXPANDED_CHARS_MAX = 1_000_000
_ASSIGNMENT = re.compile(r"\s*(?:define\s+([\w.-]+)|([\w.-]+)\s*(?::{1,3}|[?+])?=)")
_DIRECTIVE = re.compile(
    r"\s*(?:if(?:n?eq|n?def)|else|endif|(?:un)?export|override|[-s]?include)(?![\w./:-])"
)
_RULE = re.compile(r"([^\t:=#][^:=#]*)::?(?!=)(.*)", re.DOTALL)
_WORD = re.compile(r"[\w./+@-]+")
_OPTION = re.compile(r"-[CfIoW]\s*\S+|-[jl]\s*\d+|(?<!\S)-\S+|\S+=\S*|\d?[<>]+\s*\S*")
_VARIABLE = re.compile(r"\$[({]([\w.-]+)[)}]")
_OPAQUE = re.compile(r"\$[({]eval\b|\.RECIPEPREFIX|\.SECONDEXPANSION|\$[({][\w.-]*\$[({]")
"""Constructs that make static analysis of a makefile unreliable."""
_EXPORTS_ALL = re.compile(r"^\s*export\s*$|\.EXPORT_ALL_VARIABLES", re.MULTILINE)
_IMPLICIT_VARIABLE = re.compile(
    r"\..*|.*(?:FLAGS|PATH|LIBS|OPTS|OPTIONS|HOME)|SHELL|CC|CXX|CPP|AR|AS|LD|RM|CI|ENV|LANG|TZ"
    r"|(?:MAKE|PYTHON|PYTEST|NODE|CARGO|RUST|GO|LC_|LD_|BASH|TMP|COMPILE|LINK).*"
)
"""Variables that make itself reads, or that are usually in the environment and so are exported."""


class _Statement(Struct):
    """A rule with its recipe, a variable's definition, or any other line."""

    path: str
    text: str
    targets: tuple[str, ...] = ()
    prerequisites: str = ""
    variable: str = ""


def read_rules(text: str) -> dict[str, tuple[list[str], list[str]]]:
    """Return the prerequisites and the recipe of each target, with simple variables expanded."""
    rules: dict[str, tuple[list[str], list[str]]] = {}
    for statement in _parse_makefile("", _substitute_variables(text.replace("\\\n", " "))):
        lines = re.findall(r"(?:\A.*?;|\n\t)[\t @+-]*(.+)", statement.text.replace("$$", "$"))
        for target in statement.targets:
            prerequisites, recipe = rules.setdefault(target, ([], []))
            prerequisites += statement.prerequisites.replace("|", " ").split()
            recipe += lines
    return rules


def find_default_goal(targets: Iterable[str]) -> str:
    """Return the first of `targets` that make would build unasked, or ""."""
    return next((name for name in targets if not re.fullmatch(r"\.[^/]*|.*%.*", name)), "")


def _substitute_variables(text: str) -> str:
    """Return `text` with its variables expanded, or "" if that grows too long."""
    assignment = r"(?m)^(?:export +)?(\w+) *[:?+]*= *([^#\n]*)"
    values = {"MAKE": "make", "CURDIR": "."}
    for name, value in re.findall(assignment, text):
        values[name] = f"{values.get(name, '')} {value}".strip()
    reference = re.compile(r"(?<!\$)\$[({](\w+)[)}]")
    for _ in range(_VARIABLE_DEPTH_MAX):
        if sum(len(values.get(name, "")) for name in reference.findall(text)) > _EXPANDED_CHARS_MAX:
            return ""
        text = reference.sub(lambda match: values.get(match[1], match[0]), text)
    return text


def strip_unreachable_rules(makefiles: Mapping[str, str], script: str) -> dict[str, str]:
    """Return each of `makefiles` without what the command lines in `script` cannot reach.

    The files share one namespace, since they may include or call each other. A rule or variable is
    left out only if nothing that is reached can name it.
    """
    combined = "\n".join(makefiles.values())
    if _OPAQUE.search(combined):
        return dict(makefiles)
    statements = [part for path, text in makefiles.items() for part in _parse_makefile(path, text)]
    exports_all = bool(_EXPORTS_ALL.search(combined))
    reached: list[_Statement] = []
    while True:
        text = "\n".join(statement.text for statement in reached)
        goals = _find_goals(f"{script}\n{text}", reached, statements)
        used_names = set(_WORD.findall(re.sub(r"[-/+@]", " ", text))) | set(_WORD.findall(text))
        now_reached = [
            statement
            for statement in statements
            if _is_reached(statement, goals, None if exports_all else used_names)
        ]
        if len(now_reached) == len(reached):
            break
        reached = now_reached
    reduced = dict.fromkeys(makefiles, "")
    for statement in reached:
        reduced[statement.path] += f"{statement.text}\n"
    for statement in statements:
        if statement.targets == (".PHONY",):  # only the names that are reached matter
            names = statement.prerequisites.split()
            used = (name for name in names if goals is None or _get_stem(name) in goals)
            reduced[statement.path] += "".join(f".PHONY: {name}\n" for name in sorted(used))
    return reduced


def _parse_makefile(path: str, text: str) -> list[_Statement]:
    statements = []
    rule: _Statement | None = None
    lines = iter(re.split(r"(?<!\\)\n", text))
    for line in lines:
        if not line.strip() or (line.lstrip().startswith("#") and "\n" not in line):
            continue
        if rule is not None and line.startswith("\t"):
            rule.text += f"\n{line}"
        elif _DIRECTIVE.match(line):
            if rule is not None and re.match(r"\s*(?:if|else|endif)", line):
                rule.text += f"\n{line}"  # it may enclose a part of the recipe
            statements.append(_Statement(path, line))
        elif assignment := _ASSIGNMENT.match(line):
            definition, rule = _Statement(path, line, variable=assignment[1] or assignment[2]), None
            for inner in lines if assignment[1] else ():
                definition.text += f"\n{inner}"
                if inner.strip() == "endef":
                    break
            statements.append(definition)
        elif head := _RULE.match(line):
            rest = head[2] if ";" in head[2] else head[2].partition("#")[0].rstrip()
            rule = _Statement(path, f"{head[1]}:{rest}", tuple(head[1].split()), rest.split(";")[0])
            statements.append(rule)
        else:
            statements.append(_Statement(path, line))
    return statements


def _find_goals(
    script: str, reached: list[_Statement], statements: list[_Statement]
) -> set[str] | None:
    """Return the stems of the targets that may be built, or None if any may be."""
    goals = [statement.prerequisites for statement in reached]
    for arguments in PROGRAM.findall(script):
        named = _OPTION.sub(" ", arguments)
        goals.append(named if named.strip() else _list_default_goals(statements))
    text, expanded = " ".join(goals), set[str]()
    while names := set(_VARIABLE.findall(text)) - expanded:
        expanded |= names
        text += "".join(f" {part.text}" for part in statements if part.variable in names)
    is_computed = re.search(r"\$(?![({](?:wildcard\b|[\w.-]+(?:[)}]|:\.)))|\S\$|[)}][^\s)]", text)
    defined = {statement.variable for statement in statements}
    if is_computed or not expanded <= defined:
        return None
    return {_get_stem(word) for word in _WORD.findall(text)}


def _list_default_goals(statements: list[_Statement]) -> str:
    first: dict[str, str] = {}
    for statement in statements:
        if statement.variable == ".DEFAULT_GOAL":
            first[statement.text] = statement.text
        if goal := find_default_goal(statement.targets):
            first.setdefault(statement.path, goal)
    return " ".join(first.values())


def _is_reached(statement: _Statement, goals: set[str] | None, used_names: set[str] | None) -> bool:
    if statement.variable:
        return (
            used_names is None
            or statement.variable in used_names
            or bool(_IMPLICIT_VARIABLE.fullmatch(statement.variable))
            or bool(re.search(r"\$[({](?:shell|file)\b", statement.text))
        )
    if statement.targets == (".PHONY",):
        return False
    return (
        goals is None
        or not statement.targets
        or any(
            _get_stem(target) in goals or re.search(r"^\.|[%$*]", target) or FILE.fullmatch(target)
            for target in statement.targets
        )
    )


def _get_stem(target: str) -> str:
    """Return `target` without directory and suffix, which implicit rules may change."""
    return posixpath.splitext(posixpath.basename(target))[0]
