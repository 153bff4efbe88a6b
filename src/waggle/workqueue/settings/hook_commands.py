"""Compare the commands of a tracked `pre-commit` hook with the project's checks."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Any

from waggle.base.git import lookups
from waggle.base.git.locate import Repository
from waggle.base.git.subprocess_git import Git
from waggle.base.utils.parsing import get_table, parse_yaml
from waggle.isolation.worktree.hooks import find_commit_hooks
from waggle.isolation.worktree.tracked_hooks import TrackedHook, find_tracked_hook
from waggle.testrunner.changes.relative_paths import prepend_cd
from waggle.testrunner.discovery.ci_workflows import CiStep
from waggle.testrunner.discovery.step_matching import list_missing_commands
from waggle.testrunner.ecosystems.readers.shell import join_path, parse_script
from waggle.testrunner.runs.settings import Excuses
from waggle.workqueue.settings.policy import WorkPolicy

PRE_COMMIT = "pre-commit"
"""The only hook that can repeat a check, because the others are about the commit message."""
_HUSKY_SCRIPT = TrackedHook(".husky/pre-commit", is_script=True)
_HUSKY_PREAMBLE = re.compile(r"^\. .{0,30}/_/husky\.sh\"?\s*$", re.MULTILINE)
_OTHER_INTERPRETER = re.compile(r"#!(?!.*\b(ba|da)?sh\b)")
_LEFTHOOK_JOB_KEYS = frozenset(
    ("run", "root", "name", "glob", "exclude", "tags", "priority", "fail_text", "skip", "only")
)
"""The keys of a job, apart from those that can make it do more than its command says."""


def list_unchecked_commands(
    hook: TrackedHook, text: str, checks: Sequence[str]
) -> list[str] | None:
    """Return the commands of `hook`, whose file has `text`, that are not among `checks`.

    Return None if its commands cannot all be read.
    """
    if not hook.is_script:
        try:
            scripts = list(_read_manager_commands(parse_yaml(text)))
        except ValueError:  # the file is invalid, or does not spell out every command
            return None
    elif _OTHER_INTERPRETER.match(text):
        return None
    else:
        scripts = [_HUSKY_PREAMBLE.sub("", text)]
    if not all(parse_script(script).is_complete for script in scripts):
        return None
    steps = [CiStep(script=script) for script in scripts]
    if not any(list_missing_commands(step, (), {}) for step in steps):
        return None  # it seems to check nothing, so its purpose is not understood
    unchecked = [command for step in steps for command in list_missing_commands(step, checks, {})]
    # With an exported variable, the same command may check something else.
    commands = (command for script in scripts for command in parse_script(script).commands)
    for command in commands:
        is_export = command.argv[:1] == ("export",)
        if is_export and not all(word in " ".join(checks) for word in command.argv[1:]):
            unchecked.append(command.text)
    return unchecked


def _read_manager_commands(config: dict[str, Any]) -> Iterator[str]:
    """Yield the commands in a file of lefthook or the pre-commit framework. Raise ValueError."""
    for source in _get_list(config, "repos"):
        for hook in map(get_table, _get_list(get_table(source), "hooks")):
            takes_arguments = hook.get("pass_filenames") != "false" or "args" in hook
            if hook.get("language") != "system" or takes_arguments:
                raise ValueError("the framework builds this command")
            yield str(hook.get("entry"))
    table = get_table(config, PRE_COMMIT)
    other_keys = table.keys() - {"commands", "jobs", "parallel", "piped", "follow"}
    if other_keys or config.keys() & {"extends", "remotes", "remote", "rc"}:
        raise ValueError("other files may add commands")
    for job in map(get_table, (*get_table(table, "commands").values(), *_get_list(table, "jobs"))):
        if "run" not in job or job.keys() - _LEFTHOOK_JOB_KEYS:
            raise ValueError("the job is more than a command")
        yield prepend_cd(join_path("", str(job.get("root", ""))), str(job["run"]))


def _get_list(table: dict[str, Any], key: str) -> list[object]:
    value = table.get(key)
    return value if isinstance(value, list) else []


def compare_pre_commit_hook(repository: Repository, settings: WorkPolicy) -> list[str] | None:
    """Return `list_unchecked_commands` for the hook in the last commit, or None without one."""
    git = Git(repository.git_dir)
    head = git.find_commit("HEAD")
    if not head:
        return None
    hooks = find_commit_hooks(repository, head)
    # In a new clone, husky is not active until the dependencies are installed.
    hook = find_tracked_hook(repository, hooks, PRE_COMMIT, head) or _HUSKY_SCRIPT
    text = lookups.read_committed_file(git, head, hook.path).decode(errors="replace")
    excuses = Excuses(known_failures=settings.known_failures)
    commands = (*settings.tests, *settings.slow_tests)
    checks = [command for command in commands if not excuses.is_listed(f"`{command}`")]
    return list_unchecked_commands(hook, text, checks)


def propose_skip_hooks(repository: Repository, settings: WorkPolicy) -> list[str]:
    """Return the tracked hooks of which every command is among the checks of `settings`."""
    if compare_pre_commit_hook(repository, settings) == []:
        return [PRE_COMMIT]
    return []
