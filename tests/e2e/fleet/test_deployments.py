"""The deployments in examples/fleet, checked offline by their linters and schemas."""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from tests.conftest import git

from waggle.interfaces.cli.click_app import try_parse_command
from waggle.workqueue.monitoring.metrics_server import parse_listen_address

ROOT = Path(__file__).parents[3]
EXAMPLES = ROOT / "examples/fleet"
STOP_S_MAX = 20
"""How long a worker may take to exit after SIGTERM."""
_PATH = os.pathsep.join(
    (
        str(Path(sys.executable).parent),
        str(ROOT / "tests/support/fleet/linters/node_modules/.bin"),
        os.environ["PATH"],
    )
)


@pytest.mark.parametrize(
    ("name", "linter", "correct", "mistake"),
    [
        ("Dockerfile", "dockerfile-utils lint", "WORKDIR", "WORK_DIR"),
        ("kubernetes-job.yaml", "kubernetes-validate --strict", "livenessProbe", "liveProbe"),
        ("github-workflow.yml", "actionlint", "github.token", "github.tokens"),
        ("gitlab-ci.yml", "check-jsonschema --builtin-schema gitlab-ci", "parallel", "paralel"),
        ("slurm-array.sh", "shellcheck", '"$@"', "$@"),
        ("worker.sh", "shellcheck", '"$@"', "$@"),
    ],
)
def test_linter_accepts_the_example_and_rejects_a_mistake(
    tmp_path: Path, name: str, linter: str, correct: str, mistake: str
) -> None:
    program, *options = linter.split()
    executable = shutil.which(program, path=_PATH)
    if executable is None:
        pytest.skip(f"{program} is not installed")
    (tmp_path / name).write_text((EXAMPLES / name).read_text().replace(correct, mistake))
    good, bad = (
        subprocess.run(
            [executable, *options, name], cwd=directory, capture_output=True, text=True, check=False
        )
        for directory in (EXAMPLES, tmp_path)
    )
    assert good.returncode == 0, good.stdout + good.stderr
    assert bad.returncode != 0


def parse_work_arguments(arguments: list[str]) -> None:
    assert try_parse_command(["work", *arguments]) is not None, arguments
    assert "--max-tasks" in arguments


def test_the_image_starts_a_valid_worker() -> None:
    text = (EXAMPLES / "Dockerfile").read_text()
    parse_work_arguments(json.loads(re.findall(r"^CMD (.*)", text, re.MULTILINE)[0]))
    assert (ROOT / re.findall(r"^COPY (?!--from)(\S+)", text, re.MULTILINE)[0]).is_file()
    assert int(re.findall(r"--stop-timeout (\d+)", text)[0]) > STOP_S_MAX


def test_the_kubernetes_job_probes_the_workers_port_and_lets_it_stop() -> None:
    pod = yaml.safe_load((EXAMPLES / "kubernetes-job.yaml").read_text())["spec"]["template"]["spec"]
    (container,) = pod["containers"]
    parse_work_arguments(container["args"])
    _host, port = parse_listen_address(container["args"][container["args"].index("--listen") + 1])
    assert container["ports"] == [{"name": "metrics", "containerPort": port}]
    assert pod["terminationGracePeriodSeconds"] > STOP_S_MAX


def test_the_ci_jobs_stop_a_valid_worker_before_their_time_limit() -> None:
    github = yaml.safe_load((EXAMPLES / "github-workflow.yml").read_text())["jobs"]["work"]
    gitlab = yaml.safe_load((EXAMPLES / "gitlab-ci.yml").read_text())["waggle"]
    for line, limit_minutes in (
        (github["steps"][2]["run"], github["timeout-minutes"]),
        (gitlab["script"][1].partition(" ||")[0], int(gitlab["timeout"].removesuffix("m"))),
    ):
        match = re.search(r"--kill-after=(\d+) (\d+)m \S+ (.*)", line)
        assert match is not None, line
        assert STOP_S_MAX < int(match[1]) < (limit_minutes - int(match[2])) * 60
        parse_work_arguments(shlex.split(match[3]))


def test_the_entry_script_gives_git_the_token_without_storing_it(tmp_path: Path) -> None:
    git(tmp_path, "init", "-q", "--bare", "hub.git")
    stand_in = tmp_path / "waggle"
    stand_in.write_text('#!/bin/sh\necho "$@"\ngit credential fill\ncat .git/config\n')
    stand_in.chmod(0o755)
    variables = {
        "PATH": f"{tmp_path}:{os.environ['PATH']}",
        "TMPDIR": str(tmp_path),
        "PROJECT_URL": str(tmp_path / "hub.git"),
        "GIT_TOKEN": "the-token",
    }
    output = subprocess.check_output(
        [EXAMPLES / "worker.sh", "--agent", "claude"],
        env=os.environ | variables,
        input="url=https://git.invalid\n",
        text=True,
    )
    assert output.startswith("work --agent claude\n")
    assert [line for line in output.splitlines() if "the-token" in line] == ["password=the-token"]


@pytest.mark.parametrize("source", ["", "_FILE", "_COMMAND"])
def test_git_gets_the_current_token_of_the_forge_for_its_host_only(
    tmp_path: Path, source: str
) -> None:
    (token := tmp_path / "token").write_text("expired")
    value = {"": "renewed", "_FILE": str(token), "_COMMAND": f"cat {token}"}[source]
    git(tmp_path, "init", "-q", "--bare", "hub.git")
    stand_in = tmp_path / "waggle"
    stand_in.write_text(
        f"#!/bin/sh\necho renewed > {token}\nfor host in git.invalid:8443 other.invalid; do\n"
        "echo url=https://$host | git credential fill; done; cat .git/config\n"
    )
    stand_in.chmod(0o755)
    variables = {
        "PATH": f"{tmp_path}:{os.environ['PATH']}",
        "TMPDIR": str(tmp_path),
        "PROJECT_URL": "https://git.invalid:8443/hub.git",
        "GIT_CONFIG_COUNT": "1",
        "GIT_CONFIG_KEY_0": f"url.{tmp_path}/.insteadOf",
        "GIT_CONFIG_VALUE_0": "https://git.invalid:8443/",
        "GIT_TERMINAL_PROMPT": "0",
        f"WAGGLE_FORGE_TOKEN{source}": value,
    }
    output = subprocess.check_output([EXAMPLES / "worker.sh"], env=variables, text=True)
    assert (output.count("renewed"), output.count("password=renewed")) == (1, 1)


def test_only_pipelines_that_ask_for_it_start_the_gitlab_job() -> None:
    guard = yaml.safe_load((EXAMPLES / "gitlab-ci.yml").read_text())["waggle"]["rules"][0]
    assert guard["when"] == "never"
    assert '$RUN_WAGGLE != "true"' in guard["if"].split(" || ")


def test_the_gitlab_job_does_not_depend_on_the_projects_other_jobs() -> None:
    job = yaml.safe_load((EXAMPLES / "gitlab-ci.yml").read_text())["waggle"]
    assert (job["needs"], job["inherit"]) == ([], {"default": ["tags"]})


def run_with_stand_in(
    directory: Path, command: list[str | Path], body: str, **variables: str
) -> subprocess.CompletedProcess[str]:
    """Run `command` with an empty project, and a `waggle` that runs the shell code `body`."""
    git(directory, "init", "-q", "--bare", "hub.git")
    join = """mkdir -p .git/waggle; echo 'remotes = ["origin"]' > .git/waggle/config.toml"""
    for name, code in (("waggle", f"{join}\n{body}"), ("sleep", ":")):
        (directory / name).write_text(f"#!/bin/sh\n{code}\n")
        (directory / name).chmod(0o755)
    variables |= {
        "PATH": f"{directory}:{os.environ['PATH']}",
        "TMPDIR": str(directory),
        "PROJECT_URL": str(directory / "hub.git"),
    }
    return subprocess.run(
        command, env=os.environ | variables, capture_output=True, text=True, check=False
    )


@pytest.mark.parametrize(
    ("status", "is_kept"),
    [(0, False), (6, False), (10, False), (130, False), (1, True), (11, True), (137, True)],
)
def test_the_slurm_script_keeps_a_clone_that_may_have_unpushed_work(
    tmp_path: Path, status: int, *, is_kept: bool
) -> None:
    outcome = run_with_stand_in(tmp_path, ["bash", EXAMPLES / "slurm-array.sh"], f"exit {status}")
    assert outcome.returncode == status
    assert bool(list(tmp_path.glob("*/project"))) == ("Kept" in outcome.stderr) == is_kept


def test_a_restarted_container_continues_in_its_clone(tmp_path: Path) -> None:
    script, clone = EXAMPLES / "worker.sh", str(tmp_path / "project")
    for expected in (11, 0):
        body = "test -e unpushed || { touch unpushed; exit 11; }"
        assert run_with_stand_in(tmp_path, [script], body, CLONE_DIR=clone).returncode == expected
    dockerfile = (EXAMPLES / "Dockerfile").read_text()
    assert "--rm" not in dockerfile
    pod = yaml.safe_load((EXAMPLES / "kubernetes-job.yaml").read_text())["spec"]["template"]["spec"]
    assert pod["restartPolicy"] == "OnFailure"
    assert f"ENV CLONE_DIR={pod['containers'][0]['volumeMounts'][0]['mountPath']}/" in dockerfile


def test_the_ci_jobs_push_again_before_their_disk_is_deleted(tmp_path: Path) -> None:
    github = yaml.safe_load((EXAMPLES / "github-workflow.yml").read_text())["jobs"]["work"]
    script = yaml.safe_load((EXAMPLES / "gitlab-ci.yml").read_text())["waggle"]["script"]
    assert github["steps"][-1]["run"] in script
    (tmp_path / "waggle-worker").symlink_to(EXAMPLES / "worker.sh")
    body = 'echo "$1" >> calls; test "$(wc -l < calls)" -eq 3 || exit 11'
    command: list[str | Path] = ["sh", "-ec", "\n".join(script)]
    outcome = run_with_stand_in(tmp_path, command, body, CLONE_DIR=str(tmp_path / "project"))
    assert outcome.returncode == 11
    assert (tmp_path / "project/calls").read_text().split() == ["work", "sync", "sync"]
