"""Knowledge of languages and their tools is confined to the `ecosystems` package."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

import waggle.testrunner
from waggle.testrunner.ecosystems import ECOSYSTEMS
from waggle.testrunner.ecosystems.inspection.runners import is_static_check
from waggle.testrunner.ecosystems.readers.makefiles import read_rules, strip_unreachable_rules

PACKAGE_DIR = Path(waggle.testrunner.__file__).parent
TOOLS = (
    "pytest", "unittest", "pypi", "pip", "uv", "javascript", "typescript", "npm", "pnpm", "yarn",
    "jest", "vitest", "mocha", "cargo", "golang", "maven", "gradle", "junit[45]", "gem", "rspec",
    "composer", "phpunit", "cmake", "perl", "bun",
)  # fmt: skip


def test_other_modules_name_no_language_or_tool() -> None:
    languages = [type(ecosystem).__name__.strip("_").lower() for ecosystem in ECOSYSTEMS]
    ordinary_words = {"go", "make", "generic"}
    languages = [name for name in languages if name not in ordinary_words]
    named = re.compile(rf"(?i)\b(?:{'|'.join((*languages, *TOOLS))})\b")
    others = [path for path in PACKAGE_DIR.rglob("*.py") if "ecosystems" not in path.parts]
    assert len(languages) >= 7
    assert len(others) > 10
    mentions = {path.name: named.findall(path.read_text(encoding="utf-8")) for path in others}
    assert {name: matches for name, matches in mentions.items() if matches} == {}


def test_each_tool_is_declared_once() -> None:
    programs = [tool.program for ecosystem in ECOSYSTEMS for tool in ecosystem.tools]
    assert len(programs) == len(set(programs))


@pytest.mark.parametrize("command", ["codespell", "cd web && npm run lint", "mypy . | tee log"])
def test_a_declared_linter_is_a_static_check(command: str) -> None:
    assert is_static_check(command)


@pytest.mark.parametrize(
    "command",
    ["ruff check\n./run", "./run --format x", "pytest --mypy", "sh -c 'ruff; ./run'", "mypy '"],
)
def test_a_linter_does_not_hide_what_else_a_command_runs(command: str) -> None:
    assert not is_static_check(command)


def test_a_make_target_may_start_like_a_directive() -> None:
    text = "docs:\n\ta\nexport-check: b; c\n\t@./check\n"
    assert read_rules(text)["export-check"] == (["b"], ["c", "./check"])
    assert "./check" in strip_unreachable_rules({"Makefile": text}, "make export-check")["Makefile"]
