"""What works in the user's shell works in the sandbox, or waggle names what it withheld."""

from __future__ import annotations

import json
import os
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.race.workspace import TEST, InProcessWorkspace, Workspace
from tests.support.sandbox.host import Host
from tests.support.testrunner.setup_project import Project

from waggle.testrunner.setup.environments import SetupError

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="sandboxes require Linux")
MARK = "m4rked-value"
REGISTRY = "@corp:registry=https://corp.example/"
NPMRC = f"{REGISTRY}\n//corp.example/:_authToken={MARK}\n"


@pytest.fixture
def host(tmp_path: Path) -> Host:
    return Host(tmp_path, as_root=not os.getuid())


@pytest.fixture
def workspace(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> Iterator[Workspace]:
    created = InProcessWorkspace(tmp_path, monkeypatch, capfd)
    created.env["SHOP_TOKEN"] = MARK
    yield created
    created.close()


def test_only_the_setup_command_gets_registry_credentials(tmp_path: Path) -> None:
    project = Project(tmp_path)
    host = project.host
    host.write({".npmrc": NPMRC, ".netrc": f"machine a login b password {MARK}-2\n"}, host.home)
    host.write({".npmrc": "//other.example/:_authToken=${CORP_TOKEN}\n"})
    host.env.update(PIP_INDEX_URL=f"https://me:{MARK}-3@corp.example/", CORP_TOKEN=f"{MARK}-4")
    host.env.update(OTHER_TOKEN=f"{MARK}-5", XDG_CACHE_HOME=str(tmp_path / "cache"))
    show = "(cat ~/.npmrc ~/.netrc; echo $PIP_INDEX_URL; echo $CORP_TOKEN; echo $OTHER_TOKEN)"
    copies = "build/copy ~/copy $XDG_CACHE_HOME/copy"
    setup = f"mkdir build; {show} | tee {copies}; {show} | grep -c m4rked > build/count"
    cache = project.open_cache(setup)
    assert project.run(cache, project.base, "cat build/count") == "4"
    seen = project.run(cache, project.base, f"{show}; cat {copies}")
    assert seen.startswith(f"{REGISTRY} https://corp.example/ ")
    assert seen.count(REGISTRY) == 4
    assert "m4rked" not in seen
    (log,) = (tmp_path / "logs").iterdir()
    assert REGISTRY in log.read_text()
    assert "m4rked" not in log.read_text()
    assert (host.home / ".npmrc").read_text() == NPMRC


def test_setup_gets_gits_repeated_settings_and_the_users_own_headers(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    project = Project(tmp_path)
    host = project.host
    config = (
        '[url "https://corp.example/"]\ninsteadOf = one:\ninsteadOf = two:\n'
        f"[http]\nproxyAuthMethod = basic\nextraHeader = Authorization: Bearer {MARK}\n"
    )
    host.write({"gitconfig": config}, tmp_path)
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", str(tmp_path / "gitconfig"))
    with (host.repo_root / ".git/config").open("a") as file:
        file.write("[http]\nextraHeader = Authorization: pushing\n")
    show = "git config --get-regexp '^(url|http)'"
    cache = project.open_cache(f"mkdir build; {show} | tee build/copy | grep -c m4rked > build/n")
    seen = project.run(cache, project.base, f"cat build/n build/copy; {show}; env")
    assert seen.startswith("1 ")
    assert all(value in seen for value in ("insteadof one:", "insteadof two:", "method basic"))
    assert "m4rked" not in seen
    assert "pushing" not in seen


def test_a_refused_setup_names_the_credentials_that_it_did_not_get(tmp_path: Path) -> None:
    project = Project(tmp_path)
    project.host.env["CORP_TOKEN"] = MARK
    with pytest.raises(SetupError) as caught:
        project.run(project.open_cache("echo 401 Unauthorized; false"), project.base, "true")
    assert "--env CORP_TOKEN" in caught.value.next_step


def test_variables_that_name_settings_and_certificates_are_followed(host: Host) -> None:
    elsewhere = host.directory / "elsewhere"
    files = {
        "npmrc": f"{NPMRC}cafile={elsewhere}/npm.pem\n",
        "config/pip/pip.conf": f"index-url = https://me:{MARK}@corp.example/\n",
        "cargo/config.toml": "[net]\n",
        "cargo/credentials.toml": f'token = "{MARK}"\n',
        "npm.pem": "npm\n",
        "git.pem": "git\n",
        "private": MARK,
    }
    host.write(files, elsewhere)
    host.write({".yarnrc.yml": "above\n"}, host.repo_root.parent)
    host.env.update(
        NPM_CONFIG_USERCONFIG=f"{elsewhere}/npmrc",
        XDG_CONFIG_HOME=f"{elsewhere}/config",
        CARGO_HOME=f"{elsewhere}/cargo",
        GIT_SSL_CAINFO=f"{elsewhere}/git.pem",
    )
    outcome = host.run(f"cat $GIT_SSL_CAINFO ../.yarnrc.yml; cd {elsewhere}; cat {' '.join(files)}")
    assert outcome.out.splitlines() == [
        "git", "above", REGISTRY, f"cafile={elsewhere}/npm.pem",
        "index-url = https://corp.example/", "[net]", "npm", "git",
    ], outcome  # fmt: skip


def test_a_linked_settings_file_is_redacted_unless_it_is_granted(host: Host) -> None:
    host.write({"dotfiles/npmrc": NPMRC}, host.home)
    (host.home / ".npmrc").symlink_to("dotfiles/npmrc")
    assert host.run("cat ~/.npmrc").out == f"{REGISTRY}\n"
    assert host.run("cat ~/.npmrc", run="two", readable=(str(host.home / ".npmrc"),)).out == NPMRC


def test_mise_shims_use_the_global_and_the_trusted_project_settings(host: Host) -> None:
    assert shutil.which("mise"), "install mise: sandbox tests are never skipped for lack of it"
    data = host.home / ".local/share/mise"
    for tool in ("jq", "yq"):
        for path in (f"{tool}/1.7.1/{tool}", f"{tool}/1.7.1/bin/{tool}"):
            host.write({path: f"#!/bin/sh\necho {tool} $STAGE\n"}, data / "installs")
            (data / "installs" / path).chmod(0o755)
    host.write({".config/mise/config.toml": '[tools]\njq = "1.7.1"\n'}, host.home)
    host.commit({"mise.toml": '[env]\nSTAGE = "test"\n[tools]\nyq = "1.7.1"\n'})
    # mise trusts every project in CI.
    host.env = {k: v for k, v in host.env.items() if k != "CI" and not k.startswith("XDG_")}
    host.env.update(MISE_OFFLINE="1", PATH=f"{data}/shims:{host.env['PATH']}")
    subprocess.run(
        ["sh", "-c", "mise trust && mise reshim"], cwd=host.repo_root, env=host.env, check=True
    )
    outcome = host.run("jq; yq")
    assert outcome.out == "jq test\nyq test\n", outcome


def test_no_agent_starts_until_a_needed_variable_is_passed(workspace: Workspace) -> None:
    agent = shlex.join(["sh", "-c", f'test -n "$SHOP_TOKEN" && {workspace.write_fixer()}'])
    args = ("--agent", agent, "--test", f'test -n "$SHOP_TOKEN" && {TEST}')
    _, error = workspace.expect_error("race", "finish", *args)
    assert "no agent was started" in error["message"]
    assert "--env SHOP_TOKEN" in error["next"]
    assert workspace.race(*args, "--env", "SHOP_TOKEN").result["winner"]
    _, error = workspace.expect_error("race", "finish", *args, "--env", f"SHOP_TOKEN={MARK}")
    assert MARK not in str(error)


def test_no_agent_starts_if_the_tests_need_a_hidden_file(workspace: Workspace) -> None:
    (workspace.directory / "fixture").write_text("data")
    workspace.commit({"check.sh": "cat ../fixture"})
    _, error = workspace.expect_error("race", "finish", "--agent", "true", "--test", "sh check.sh")
    assert f"--readable {workspace.directory}/fixture" in error["next"]


def test_a_quiet_test_and_a_crashed_agent_get_a_hint(workspace: Workspace) -> None:
    home = workspace.directory / "home"
    home.mkdir()
    (home / ".shoprc").touch()
    workspace.env["HOME"] = str(home)
    workspace.commit({"check.sh": 'test -f "$HOME/.shoprc"'})
    agent = workspace.write_agent("shopper", "import os\nos.environ['SHOP_TOKEN']")
    outcome = workspace.race("--agent", agent, "--test", "sh check.sh", status=10)
    warnings = str([event["message"] for event in outcome.events if event["event"] == "warning"])
    assert "--readable ~/.shoprc" in warnings
    assert "--env SHOP_TOKEN" in warnings


def test_a_failure_that_the_agents_can_fix_is_not_blamed_on_the_sandbox(
    workspace: Workspace,
) -> None:
    tool = workspace.directory / "tools" / "check"
    tool.parent.mkdir()
    tool.write_text(f'#!/bin/sh\n{TEST} 2>/dev/null || ! echo "$0: cannot add"\n')
    tool.chmod(0o755)
    outcome = workspace.race(
        "--agent", workspace.write_fixer(), "--test", f"{tool} ${{SHOP_TOKEN:-}}"
    )
    assert "withheld" not in outcome.out


def test_doctor_explains_why_the_tests_fail_only_in_the_sandbox(workspace: Workspace) -> None:
    def diagnose(*args: str, **env: str) -> list[dict[str, str]]:
        diagnoses = json.loads(
            workspace.waggle("doctor", "--json", *args, env=env).out.splitlines()[-1]
        )["diagnoses"]
        return [item for item in diagnoses if item["code"] == "sandbox-tests"]

    script = 'rm calc.py; test -n "$SHOP_TOKEN"'
    settings = 'tests = ["sh check.sh"]\nplaceholder_tests = true\n'
    workspace.commit({"check.sh": script, ".waggle.toml": settings})
    assert "--env SHOP_TOKEN" in str(diagnose())
    assert "error" not in [item["severity"] for item in diagnose("--sandbox", "none")]
    assert workspace.git("status", "--porcelain") == ""
    assert "error" not in [item["severity"] for item in diagnose(WAGGLE_ENV="UNSET,SHOP_TOKEN")]
    mark = workspace.directory / "ran-outside"
    assert diagnose("--test", f"touch {mark}; false")[0]["severity"] == "error"
    assert not mark.exists()
    assert "timed out" in diagnose("--test", "sleep 600", "--timeout", "1")[0]["what"]
    assert diagnose("--quick") == []
    assert not list(workspace.worktrees.glob("doctor-*"))


def test_a_test_that_checks_for_an_absent_secret_does_not_stop_the_race(
    workspace: Workspace,
) -> None:
    command = f'[ -z "$SHOP_TOKEN" ] && {TEST} 2>/dev/null'
    assert workspace.race("--agent", workspace.write_fixer(), "--test", command).result["winner"]
