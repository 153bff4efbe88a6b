"""The example CI jobs take an issue to a pull request with only the variables that they set."""

from __future__ import annotations

import os
import re
import shlex
import subprocess
import sys
from collections.abc import Callable, Mapping
from contextlib import closing
from pathlib import Path

import pytest
import yaml
from tests.support.forge.github.world import GitHubWorld, needs_description
from tests.support.forge.gitlab import GitLabWorld
from tests.support.race.workspace import Workspace
from tests.support.sync.hosts import http_host

EXAMPLES = Path(__file__).parents[3] / "examples/fleet"
JOB_TIMEOUT_S = 600
POLICY = """tests = ["test -f README.md"]
signoff = true
[forge]
kind = "{0.kind}"
url = "{0.url}"
repository = "{0.repository}"
"""
AGENT = """import os
open("notes.txt", "w").write(str([name for name in os.environ if "_TOKEN" in name]))
"""
Secrets = Mapping[str, str]


def read_github_variables(secrets: Secrets, server: str, scratch: Path) -> dict[str, str]:
    """Return the variables of the worker's step in a repository without the optional secret."""
    job = yaml.safe_load((EXAMPLES / "github-workflow.yml").read_text())["jobs"]["work"]
    context = {
        "github.server_url": server,
        "github.repository": "project",
        "github.token": secrets["token"],
        "runner.temp": str(scratch),
        "secrets.WAGGLE_INVITE": secrets["invitation"],
        "secrets.WAGGLE_FORGE_TOKEN": "",
        "secrets.ANTHROPIC_API_KEY": "unused",
    }

    def evaluate(match: re.Match[str]) -> str:
        return next(filter(None, (context[name] for name in match[1].split(" || "))), "")

    variables = job["env"] | job["steps"][2]["env"]
    return {name: re.sub(r"\$\{\{ (.*?) }}", evaluate, text) for name, text in variables.items()}


def read_gitlab_variables(secrets: Secrets, server: str, _scratch: Path) -> dict[str, str]:
    """Return the job's variables, and those that its instructions ask for."""
    job = yaml.safe_load((EXAMPLES / "gitlab-ci.yml").read_text())["waggle"]
    given = {
        "CI_PROJECT_URL": f"{server}/project",
        "CI_SERVER_HOST": "127.0.0.1",
        "GIT_TOKEN": secrets["token"],
        "WAGGLE_INVITE": secrets["invitation"],
    }
    return given | {
        name: re.sub(r"\$(\w+)", lambda match: given[match[1]], text)
        for name, text in job["variables"].items()
    }


@pytest.mark.parametrize(
    ("world", "token_kind", "read_variables"),
    [
        pytest.param(GitHubWorld, "app", read_github_variables, marks=needs_description),
        (GitLabWorld, "valid", read_gitlab_variables),
    ],
)
def test_the_job_opens_a_pull_request(
    tmp_path: Path,
    world: type[GitHubWorld],
    token_kind: str,
    read_variables: Callable[[Secrets, str, Path], dict[str, str]],
) -> None:
    with (
        world(tmp_path / "forge") as forge,
        http_host(tmp_path / "forge") as host,
        closing(Workspace(tmp_path, "operator")) as operator,
    ):
        forge.push_commit("main", ".waggle.toml", POLICY.format(forge.location))
        operator.git("remote", "add", "origin", forge.clone_url)
        operator.git("fetch", "-q", "origin")
        operator.git("reset", "-q", "--hard", "origin/main")
        operator.json("init", "--remote", "origin")
        invitation = operator.waggle("members", "invite", "--pool", "ci").out.strip()
        forge.create_issue("Add notes", "Create notes.txt.")
        secrets = {"token": forge.get_token(token_kind), "invitation": invitation}
        host.user = f"x-access-token:{secrets['token']}"
        (home := tmp_path / "home").mkdir()
        variables = read_variables(secrets, host.url, home)
        runner = {
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
            "GIT_CONFIG_NOSYSTEM": "1",
            **dict.fromkeys(("HOME", "TMPDIR"), str(home)),
        }
        agent = shlex.join((sys.executable, "-c", AGENT))
        ran = subprocess.run(
            [EXAMPLES / "worker.sh", "--agent", agent, "--max-tasks", "3"],
            env=runner | variables,
            cwd=home,
            capture_output=True,
            text=True,
            timeout=JOB_TIMEOUT_S,
            check=False,
        )
        assert ran.returncode == 0, ran.stdout + ran.stderr
        pulls = forge.open_driver().list_pull_requests("waggle/")
        assert len(pulls) == 1, ran.stdout + ran.stderr
        operator.git("fetch", "-q", "origin")
        assert operator.content(pulls[0].head, "notes.txt") == "[]"
        identity = "{GIT_USER_NAME} <{GIT_USER_EMAIL}>".format_map(variables)
        described = operator.git("log", "-1", "--format=%cn <%ce>%n%B", pulls[0].head)
        assert described.startswith(identity)
        assert f"Signed-off-by: {identity}" in described
