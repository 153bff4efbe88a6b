"""Find the steps of an application's CI that `waggle init` neither runs nor names.

The steps are enumerated here without waggle's reader, so that a step which it drops is noticed.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import yaml
from msgspec import Struct

from bench.errors import BenchmarkError
from waggle.interfaces.commands.context import Context
from waggle.interfaces.system import create_runtime
from waggle.testrunner.discovery.ci_coverage import ProjectCheck
from waggle.workqueue.settings.detection import build_proposal
from waggle.workqueue.settings.policy_sources import read_checkout_policy

STATES = ("run", "named", "skipped", "no check", "not gating", "lost")
_WORKFLOW = re.compile(r"\.\w+/workflows/[^/]+\.ya?ml")
_GITLAB = re.compile(r"\.gitlab-ci\.yml|\.gitlab/ci/.*\.yml")
_OTHER_CI = re.compile(
    r"(?i).*jenkinsfile.*|.*(?:circle|travis|pipelines|buildkite|woodpecker|drone|cirrus|appveyor"
    r"|pre-commit-config|cloudbuild|taskcluster|\.semaphore|codeclimate|readthedocs|codecov)"
    r".*\.ya?ml|netlify\.toml"
)
_CHANGE_EVENT = re.compile(r"push|pull_request.*|merge_group|workflow_call|workflow_run")


class ListedStep(Struct, frozen=True):
    """A step of a workflow, a job of GitLab CI, or a file of another CI system."""

    file: str
    job: str = ""
    text: str = ""
    is_gating: bool = True


def build_environment() -> dict[str, str]:
    """Return this process's environment without the user's git and waggle settings."""
    prefixes = ("GIT_", "WAGGLE_")
    kept = {name: text for name, text in os.environ.items() if not name.startswith(prefixes)}
    return {**kept, "GIT_CONFIG_GLOBAL": os.devnull, "GIT_CONFIG_NOSYSTEM": "1"}


def run_program(directory: Path, *argv: str) -> str:
    """Return the output of a program, or raise BenchmarkError if it fails."""
    process = subprocess.run(
        argv, cwd=directory, env=build_environment(), capture_output=True, text=True, check=False
    )
    if process.returncode:
        raise BenchmarkError(f"{' '.join(argv)} failed:\n{process.stdout}{process.stderr}")
    return process.stdout


def list_steps(root: Path) -> Iterator[ListedStep]:
    """Yield the steps in the tracked files of the checkout `root`."""
    for file in run_program(root, "git", "ls-files", "-z").split("\0"):
        if _WORKFLOW.fullmatch(file) or _GITLAB.fullmatch(file):
            try:
                *_, document = yaml.load_all((root / file).read_bytes(), yaml.BaseLoader)
                yield from list(_list_document_steps(file, document))
            except yaml.YAMLError, ValueError, LookupError, TypeError, AttributeError:
                yield ListedStep(file)
        elif _OTHER_CI.fullmatch(file):
            yield ListedStep(file)


def _list_document_steps(file: str, document: dict[str, Any]) -> Iterator[ListedStep]:
    if _GITLAB.fullmatch(file):
        for name, job in document.items():
            is_job = isinstance(job, dict) and job.keys() & {"script", "extends", "trigger", "<<"}
            if is_job and not name.startswith("."):
                yield ListedStep(".gitlab-ci.yml", name)
        includes = document.get("include", [])
        for include in includes if isinstance(includes, list) else [includes]:
            if isinstance(include, dict) and "local" not in include:
                source = " ".join(item for item in include.values() if isinstance(item, str))
                yield ListedStep(".gitlab-ci.yml", f"include {source}")
        return
    trigger = document["on"]
    events = {trigger} if isinstance(trigger, str) else set(trigger)
    if isinstance(trigger, dict) and list(trigger.get("push", ())) == ["tags"]:
        events.remove("push")
    is_gating = any(map(_CHANGE_EVENT.fullmatch, events))
    for name, job in document["jobs"].items():
        for step in job.get("steps", [{}]):
            text = step.get("run") or step.get("uses", "").partition("@")[0]
            yield ListedStep(file, name, text, is_gating)


def find_state(step: ListedStep, unmatched: list[ProjectCheck], output: Sequence[str]) -> str:
    """Return what became of `step`, given the `output` lines of `init`.

    The check that stands for the step is removed from `unmatched`, unless it is a whole file.
    """
    file = step.file.removeprefix(".github/workflows/")
    for check in unmatched:
        is_same_text = step.text in ("", check.step.script, check.step.action)
        if check.job_key == f"{file}/{step.job}" and is_same_text:
            unmatched.remove(check)
        elif not (len(check.keys) == 1 and Path(file).is_relative_to(check.job_key)):
            continue
        if check.state != "not run":
            return check.state
        if any(check.job_key in line and check.name in line for line in output):
            return "named"
        break
    return "lost" if step.is_gating else "not gating"


def measure_checkout(checkout: Path) -> tuple[str, list[tuple[ListedStep, str]]]:
    """Return the commit of `checkout`, and the state of each step in a copy of it."""
    with tempfile.TemporaryDirectory(prefix="waggle-application-") as directory:
        root = Path(directory)
        run_program(root, "git", "clone", "--shared", "--no-checkout", str(checkout.resolve()), ".")
        run_program(root, "git", "reset")
        ignore = shutil.ignore_patterns(".git")
        shutil.copytree(checkout, root, symlinks=True, ignore=ignore, dirs_exist_ok=True)
        output = run_program(root, sys.executable, "-P", "-m", "waggle", "init").splitlines()
        context = Context(cwd=directory, environ=build_environment(), runtime=create_runtime())
        checks = build_proposal(context.checkout, read_checkout_policy(context.checkout)).checks
        states = [(step, find_state(step, checks, output)) for step in list_steps(root)]
        return run_program(root, "git", "rev-parse", "HEAD")[:12], states
