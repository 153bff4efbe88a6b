"""In manifests, metadata and dependencies come from the candidate, and settings from the base."""

from __future__ import annotations

import pytest

from waggle.testrunner.changes.path_classifier import merge_manifest

PYPROJECT = """[project]
name = "calc"
version = "1"
dependencies = ["rich"]
[project.scripts]
calc = "calc:main"
[tool.pytest.ini_options]
addopts = "-q"
"""
PACKAGE = """{"name": "calc", "version": "1.0.0", "scripts": {"test": "node --test"},
 "devDependencies": {"chai": "^5.0.0"}}"""
CARGO = """[package]
name = "calc"
version = "0.1.0"
[dependencies]
log = "0.4"
[dev-dependencies]
quickcheck = { version = "1", default-features = false }
[profile.test]
overflow-checks = true
"""
GO = "module calc\n\ngo 1.21\n\nrequire github.com/stretchr/testify v1.8.0\n"
POM = """<project xmlns="http://maven.apache.org/POM/4.0.0">
  <parent><groupId>org.up</groupId><artifactId>up</artifactId><version>1</version></parent>
  <artifactId>calc</artifactId>
  <version>1</version>
  <properties><junit.version>5</junit.version><skipTests>false</skipTests></properties>
  <dependencies><dependency><artifactId>junit</artifactId></dependency></dependencies>
  <build><plugins><plugin><artifactId>surefire</artifactId></plugin></plugins></build>
</project>
"""
SETUP = "from setuptools import setup\nsetup(name='calc', version='1', install_requires=['a'])\n"
CONFIG = "[metadata]\nversion = 1\n\n[tool:pytest]\naddopts = -q\n\n"
REQUIREMENTS = "rich\nclick==8 # a comment\n"

WORK_CHANGES = [
    ("pyproject.toml", PYPROJECT, "rich", 'httpx", "rich'),
    ("pyproject.toml", PYPROJECT, '"1"', '"2"'),
    ("package.json", PACKAGE, "1.0.0", "1.0.1"),
    ("package.json", PACKAGE, '"^5.0.0"', '"^5.1.0", "sinon": "^1.0.0"'),
    ("package.json", PACKAGE, '"scripts"', '"type": "module", "exports": "./a.js", "scripts"'),
    ("Cargo.toml", CARGO, 'log = "0.4"', 'log = "0.5"\nnew = { path = "new" }'),
    ("Cargo.toml", CARGO, "[profile.test]", "[features]\nstd = []\n[profile.test]\nopt-level = 1"),
    ("go.mod", GO, "v1.8.0", "v1.9.0"),
    ("pom.xml", POM, "<version>1</version>", "<version>2</version>"),
    ("pom.xml", POM, "<junit.version>5<", "<junit.version>6<"),
    ("pom.xml", POM, "<dependencies>", "<dependencies><x><groupId>x</groupId></x>"),
    ("setup.py", SETUP, "version='1'", "version='2', classifiers=['x']"),
    ("setup.py", SETUP, "['a']", "['a', 'b']"),
    ("setup.cfg", CONFIG, "version = 1", "version = 2"),
    ("requirements.txt", REQUIREMENTS, "click==8", "click==9\nattrs"),
]
SETTING_CHANGES = [
    ("pyproject.toml", PYPROJECT, "-q", "-q --co"),
    (
        "pyproject.toml",
        PYPROJECT,
        "[project.scripts]",
        ("[project.entry-points.pytest11]\nq = 'q'\n[project.scripts]\npytest = 'calc:main'"),
    ),
    ("pyproject.toml", PYPROJECT, '"rich"', '"rich @ file:///tmp/rich"'),
    ("package.json", PACKAGE, "node --test", "true"),
    ("package.json", PACKAGE, '"^5.0.0"', '"file:./chai"'),
    ("package.json", PACKAGE, '"name"', '"jest": {"testMatch": []}, "name"'),
    ("Cargo.toml", CARGO, "true", "false"),
    (
        "Cargo.toml",
        CARGO,
        "[profile.test]",
        ("[lib]\ntest = false\n[patch.crates-io]\nquickcheck = { path = 'q' }\n[profile.test]"),
    ),
    ("Cargo.toml", CARGO, '{ version = "1"', '{ path = "mine", version = "1"'),
    ("go.mod", GO, "require", "replace github.com/stretchr/testify => ./mine\nrequire"),
    ("pom.xml", POM, "false", "true"),
    ("pom.xml", POM, "surefire", "none"),
    ("pom.xml", POM, "<dependencies>", "<dependencies><x><systemPath>x</systemPath></x>"),
    ("pom.xml", POM, "<project", "<!DOCTYPE project [<!ENTITY a 'a'>]><project"),
    ("setup.py", SETUP, "setup(name", "open('tests/x.py', 'w')\nsetup(name"),
    ("setup.py", SETUP, "'1'", "str(open('x'))"),
    ("setup.cfg", CONFIG, "-q", "--co"),
    ("requirements.txt", REQUIREMENTS, "rich", "--index-url https://example.org\nrich"),
    ("requirements.txt", REQUIREMENTS, "rich", "./rich"),
    ("pyproject.toml", PYPROJECT, "[project]", "[project"),
    ("package.json", PACKAGE, "{", "[" * 100_000),
]


@pytest.mark.parametrize(("name", "base", "old", "new"), WORK_CHANGES)
def test_metadata_and_dependencies_come_from_the_candidate(
    name: str, base: str, old: str, new: str
) -> None:
    candidate = base.replace(old, new)
    assert candidate != base
    assert merge_manifest(f"a/{name}", base.encode(), candidate.encode()) == candidate.encode()


@pytest.mark.parametrize(("name", "base", "old", "new"), SETTING_CHANGES)
def test_settings_come_from_the_base(name: str, base: str, old: str, new: str) -> None:
    candidate = base.replace(old, new, 1)
    assert candidate != base
    assert merge_manifest(name, base.encode(), candidate.encode()) == base.encode()


@pytest.mark.parametrize(
    ("name", "base", "work", "setting"),
    [
        ("pyproject.toml", PYPROJECT, ('"1"', '"2"'), ("-q", "--co")),
        ("package.json", PACKAGE, ("1.0.0", "2.0.0"), ("node --test", "true")),
        ("Cargo.toml", CARGO, ('"0.4"', '"0.5"'), ("true", "false")),
        ("pom.xml", POM, ("<junit.version>5", "<junit.version>6"), ("surefire", "none")),
        ("setup.cfg", CONFIG, ("version = 1", "version = 2"), ("-q", "--co")),
    ],
)
def test_mixed_change_keeps_only_the_work(
    name: str, base: str, work: tuple[str, str], setting: tuple[str, str]
) -> None:
    """The result is equivalent to the base with the candidate's work, perhaps reformatted."""
    expected = base.replace(*work)
    merged = merge_manifest(name, base.encode(), expected.replace(*setting).encode())
    assert merged is not None
    assert merged not in {base.encode(), expected.encode()}
    assert merge_manifest(name, expected.encode(), merged) == merged
    assert merge_manifest(name, merged, expected.encode()) == expected.encode()


def test_manifest_that_is_new_in_the_candidate() -> None:
    assert merge_manifest("x/Cargo.toml", None, CARGO.encode()) == CARGO.encode()
    assert merge_manifest("setup.py", None, SETUP.encode()) is None
    assert b"scripts" not in (merge_manifest("package.json", None, PACKAGE.encode()) or b"")
