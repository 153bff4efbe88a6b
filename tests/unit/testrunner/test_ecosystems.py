"""Knowledge of languages and their tools is confined to the `ecosystems` package."""

from __future__ import annotations

import re
from pathlib import Path

import waggle.testrunner
from waggle.testrunner.ecosystems import ECOSYSTEMS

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
