"""A commit's files name mirrors only in the settings from which their tools download."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.support.race.workspace import Workspace

from waggle.base.git.locate import find_repository
from waggle.isolation.sandbox.network.hosts import find_url_rules
from waggle.testrunner.ecosystems.packages import mirrors
from waggle.testrunner.setup.project_mirrors import find_project_mirrors

# Each file names the mirrors `yes.test`, and mentions `no.test` for another purpose.
FILES = {
    ".npmrc": "; registry=https://no.test\n  @a:registry=https://yes.test/\nproxy=http://no.test\n"
    "//no.test/:_authToken=x\n",
    "web/.npmrc": 'electron_mirror="https://yes.test/"\ninit-author-url=https://no.test\n',
    ".yarnrc": '# https://no.test\n"@a:registry" "https://yes.test"\nproxy "http://no.test"\n',
    ".yarnrc.yml": "npmScopes:\n  a:\n    npmRegistryServer: https://yes.test\n"
    "npmPublishRegistry: https://no.test\n",
    "pnpm-workspace.yaml": "registries:\n  default: https://yes.test\n",
    "bunfig.toml": '[install.scopes]\na = { url = "https://yes.test" }\n',
    "pyproject.toml": '[project.urls]\nhome = "https://no.test"\n[[tool.uv.index]]\n'
    'url = "https://yes.test/simple"\npublish-url = "https://no.test"\n',
    "api/pyproject.toml": '[[tool.poetry.source]]\nurl = "https://yes.test"\n',
    "uv.toml": 'extra-index-url = ["https://yes.test"]\n',
    "Pipfile": '[[source]]\nurl = "https://yes.test"\n',
    "requirements/dev.txt": "--extra-index-url=https://yes.test\n# -i https://no.test\n"
    "a @ https://no.test/a.whl\n",
    "pip.conf": "[global]\nextra-index-url =\n  https://yes.test\nproxy = http://no.test\n",
    "environment.yml": "channels:\n  - conda-forge\n  - https://yes.test/main\n",
    ".cargo/config.toml": '[source.m]\nregistry = "sparse+https://yes.test/"\n',
    "pom.xml": '<project xmlns="http://no.test"><url>https://no.test</url><repositories>'
    "<repository><url>https://yes.test</url></repository></repositories><distributionManagement>"
    "<repository><url>https://no.test</url></repository></distributionManagement></project>",
    "gradle/wrapper/gradle-wrapper.properties": "distributionUrl=https\\://yes.test/g.zip\n",
    "build.gradle": "repositories {\n  maven {\n    url 'https://yes.test'\n  }\n"
    "  // maven { url 'https://no.test' }\n}\n"
    "publishing {\n  repositories {\n    maven { url 'https://no.test' }\n  }\n}\n",
    "settings.gradle.kts": 'repositories { maven("https://yes.test") }\n',
    "NuGet.Config": '<configuration><packageSources><add key="a" value="https://yes.test"/>'
    "</packageSources></configuration>",
    "Gemfile": 'source "https://yes.test"\ngem "a", git: "https://no.test"\n',
    "composer.json": '{"repositories": [{"type": "composer", "url": "https://yes.test"}, '
    '{"type": "vcs", "url": "https://no.test"}]}',
}


@pytest.mark.parametrize("path", FILES)
def test_only_a_source_of_packages_is_a_mirror(path: str) -> None:
    assert mirrors.may_name_mirrors(path)
    urls = mirrors.list_mirror_urls(path, FILES[path])
    assert [rule.host for url in urls for rule in find_url_rules(url)] == ["yes.test"]


@pytest.mark.parametrize("path", FILES)
@pytest.mark.parametrize("text", ["[<{ https://no.test", '"https://no.test"', "= \0://\n a\n"])
def test_an_invalid_file_names_no_mirror(path: str, text: str) -> None:
    assert not mirrors.list_mirror_urls(path, text)


def test_a_commit_opens_neither_this_machine_nor_the_mirrors_of_its_samples(
    tmp_path: Path,
) -> None:
    hosts = ("yes.test", "10.0.0.5", "localhost:4873", "127.0.0.2", "169.254.169.254")
    files = {
        ".npmrc": "".join(f"@s{n}:registry=https://{host}\n" for n, host in enumerate(hosts)),
        "tests/fixtures/app/.npmrc": "registry=https://no.test\n",
    }
    workspace = Workspace(tmp_path)
    commit = workspace.commit(files)
    repository = find_repository(str(workspace.repo_root), {})
    assert [rule.host for rule in find_project_mirrors(repository, commit)] == list(hosts[:2])
