"""The packages that a commit adds are listed for every format, and bad files do no harm."""

from __future__ import annotations

import random
from pathlib import Path

import pytest
from tests.support.sandbox.host import Host

from waggle.base.git.locate import find_repository
from waggle.testrunner.changes.dependencies import list_added_packages
from waggle.testrunner.ecosystems.packages.formats import FILE_BYTES_MAX, read_dependencies

SAMPLES = {
    "dev-requirements.txt": "-r base.txt\nNAME[x]>=1 ; python_version>'3'  # why\n",
    "requirements/test.in": "-e git+https://example.org/x.git#egg=NAME\n",
    "pyproject.toml": '[project]\nversion = "OWN"\n[dependency-groups]\ndev = ["NAME~=1"]\n',
    "a/pyproject.toml": '[tool.poetry.group.x.dependencies]\npython = "3"\nNAME = "^1"\n',
    "setup.cfg": "[metadata]\nversion = OWN\n[options]\ninstall_requires =\n  NAME>=1\n",
    "setup.py": 'needs = ["NAME"]\nsetup(version="OWN", extras_require={"x": needs})\n',
    "uv.lock": '[[package]]\nname = "app"\nversion = "OWN"\nsource = { editable = "." }\n'
    '[[package]]\nname = "NAME"\nversion = "1"\n',
    "poetry.lock": '[[package]]\nname = "NAME"\nversion = "1"\n',
    "package.json": '{"version": "OWN", "devDependencies": {"NAME": "1"}}',
    "package-lock.json": '{"packages": {"": {"version": "OWN"}, "node_modules/NAME": {}}}',
    "npm-shrinkwrap.json": '{"version": "OWN", "dependencies": {"NAME": {"version": "1"}}}',
    "yarn.lock": '"app@workspace:.":\n  version: OWN\n\n"NAME@^1", NAME@1:\n  version "1"\n',
    "pnpm-lock.yaml": "lockfileVersion: '9.0'\npackages:\n\n  NAME@1.0.0:\n    resolution: {}\n",
    "go.mod": "module app\ngo 1.OWN\nrequire (\n\tNAME v1.0.0 // indirect\n)\n",
    "Cargo.toml": '[package]\nversion = "OWN"\n[target.x.dependencies]\ny = { package = "NAME" }\n',
    "Cargo.lock": '[[package]]\nname = "app"\nversion = "OWN"\n'
    '[[package]]\nname = "NAME"\nsource = "registry"\n',
    "pom.xml": '<project xmlns="x"><version>OWN</version><dependencies><dependency>'
    "<groupId>org</groupId><artifactId>NAME</artifactId></dependency></dependencies></project>",
    "build.gradle.kts": 'version = "OWN"\ndependencies { implementation("org:NAME:1") }\n',
    "Gemfile": 'source "https://example.org"\n  gem "NAME", "~> 1"\n',
    "composer.json": '{"version": "OWN", "require": {"php": "8", "org/NAME": "1"}}',
}


@pytest.mark.parametrize("path", SAMPLES)
def test_a_format_gives_its_packages_but_not_the_projects_version(path: str) -> None:
    text = SAMPLES[path].replace("NAME", "left-pad")
    first, second = (read_dependencies(path, text.replace("OWN", v).encode()) for v in "12")
    assert first == second
    assert [name.removeprefix("org").lstrip(":/") for name in first.names] == ["left-pad"]


def test_damaged_files_never_raise() -> None:
    generator = random.Random(33)
    pieces = [b"", b"[" * 5000, b"\xff", b"\0", b"null", b"[]", b'"', b"\n", b"1", b"{}", b"("]
    for path, text in SAMPLES.items():
        for _ in range(100):
            start, end = sorted(generator.randrange(len(text) + 1) for _ in range(2))
            piece = generator.choice(pieces)
            read_dependencies(path, text[:start].encode() + piece + text[end:].encode())
        for piece in pieces:
            read_dependencies(path, piece)
    assert read_dependencies("package.json", b"{") != read_dependencies("package.json", b"{{")


def test_added_packages_are_listed_with_the_direct_ones_first(tmp_path: Path) -> None:
    yard = Host(tmp_path, as_root=True)
    base = yard.commit({"requirements.txt": "Moved_Here\nbumped==1\ndropped\n"})
    commit = yard.commit(
        {
            "requirements.txt": "bumped==2\n",
            "requirements-dev.txt": "moved-here\nyaml\n",
            "web/package.json": '{"dependencies": {"@z/new": "1", "<b>\\u001b": "1"}}',
            "web/package-lock.json": '{"packages": {"node_modules/@z/new": {},'
            ' "node_modules/@z/new/node_modules/@a/indirect": {}}}',
            "Cargo.toml": "[broken",
            "huge/requirements.txt": "huge\n" + "\n" * FILE_BYTES_MAX,
        }
    )
    repository = find_repository(str(yard.repo_root), {})
    assert list_added_packages(repository, base, commit) == ("@z/new", "yaml", "@a/indirect")
