"""What a sandbox withholds, and which of it may explain why a command failed."""

from __future__ import annotations

import functools
import os
import re
from collections.abc import Iterator, Sequence

from msgspec import Struct, structs

from waggle.base.git.subprocess_git import Git
from waggle.base.utils.text import format_truncated_list
from waggle.isolation.sandbox import host_tools, variables
from waggle.isolation.sandbox.access_advice import Grant, advise_access, format_path
from waggle.isolation.sandbox.base import Sandbox

NAMED_MAX = 6
"""The most items that one message names."""
OUTPUT_CHARS_MAX = 100_000
"""How much of the end of a command's output is searched."""
PATHS_CHECKED_MAX = 200
_COMPLAINT = re.compile(
    r"no such file|not found|ENOENT|cannot|can't|could not|couldn't|unable to|does not exist"
    r"|missing|not set|unset|unbound|undefined|not defined|required|must be|KeyError|empty",
    re.IGNORECASE,
)
_AUTH_FAILURE = re.compile(
    r"\bE?40[137]\b|ENEEDAUTH|unauthori[sz]ed|authenticat|could not read Username", re.IGNORECASE
)
_SSH_FAILURE = re.compile(r"Permission denied \(publickey|Host key verification failed")
_PATH = re.compile(r"(?<![\w./:~-])(?:\.\.)?/[\w.@+][\w.@+/-]*")
_HOME = re.compile(r"(?<![\w/])~(?=/)|\$HOME\b|\$[{(]HOME[})]")
_HOME_PATH_PATTERN = r"(~|\$[{(]?HOME[})]?)/[A-Za-z0-9_./-]+"
"""The same with a path, in the syntax of `git grep -E`."""
_SCRATCH_PATH = re.compile(r"/\.cache/|/\.gitconfig$|^/tmp/(?:[^/]+$|pytest-of-\w+/pytest-\d+/?$)")
"""Paths that a run has its own version of, so that the user's may exist by coincidence."""
_SHELL_STATE = re.compile(r"_|(?:OLD)?PWD|HOME|TE?MP(?:DIR)?|SHELL|MAIL|(?:XDG|WAGGLE|PYTEST)_\w+")
_NOT_CODE = (":!*.md", ":!*.rst", ":!*.txt", ":!.github", ":!.gitlab-ci.yml", ":!docs")


class Withheld(Struct, frozen=True):
    """Something that the user's shell has and a sandbox does not."""

    label: str
    access: Grant
    is_cause: bool = False
    """Whether the command complained about it, rather than merely mentioned it."""


def find_suspects(sandbox: Sandbox, command: str, output: str) -> list[Withheld]:
    """Return what `sandbox` withholds and a failed `command` or its `output` points to."""
    output = output[-OUTPUT_CHARS_MAX:]
    complaints = "\n".join(filter(_COMPLAINT.search, output.splitlines()))
    withheld_variables, suspects = _find_withheld_variables(sandbox), []
    for name, item in withheld_variables.items():
        word = rf"{re.escape(name)}\b"
        has_own_value = re.search(rf"\b{word}(?:=|:?-)", command)
        if not has_own_value and re.search(rf"\b{word}", f"{command}\n{output}"):
            # A command that tests for an empty value with `-z` can do without the variable.
            use = rf'(?<!-z )(?<!-z ")\$\{{?{word}(?!:?-)'
            is_used = re.search(use, f"{command}\n{output}")
            is_cause = bool(is_used or re.search(rf"\b{word}", complaints))
            suspects.append(structs.replace(item, is_cause=is_cause))
    suspects += [
        describe_path(sandbox, path, is_cause=not _SCRATCH_PATH.search(path))
        for path in _iter_hidden_paths(sandbox, command, complaints)
    ]
    suspects += [
        describe_path(sandbox, path)
        for path in _iter_hidden_paths(sandbox, command, f"{output}\n{command}")
        if not _SCRATCH_PATH.search(path)
    ]
    if sandbox.settings.policy.registry_credentials or "registry" in output.lower():
        suspects += _find_login_suspects(sandbox, withheld_variables, output)
    first_mentions: dict[Grant, Withheld] = {}
    for item in suspects:
        first_mentions.setdefault(item.access, item)
    return list(first_mentions.values())


def find_suspects_in_project(sandbox: Sandbox, command: str = "") -> list[Withheld]:
    """Return the withheld variables and hidden files that the project's code mentions."""
    repository = sandbox.settings.repository
    if repository.work_tree is None or not sandbox.capabilities.withholds_secrets:
        return []
    items = {**_find_withheld_variables(sandbox), **_find_hidden_variable_paths(sandbox)}
    names = tuple(
        name for name in items if name.isidentifier() and not variables.is_session_variable(name)
    )
    mentioned = _search_project(repository.git_dir, repository.work_tree, names)
    paths = _iter_hidden_paths(sandbox, command, " ".join(mentioned))
    return [
        *(items[name] for name in names if name in mentioned),
        *(describe_path(sandbox, path) for path in paths if not _SCRATCH_PATH.search(path)),
    ]


def format_withheld(
    sandbox: Sandbox, items: Sequence[Withheld], limit: int = NAMED_MAX
) -> tuple[str, str]:
    """Return a clause that names `items`, and the advice on passing them."""
    labels = format_truncated_list([item.label for item in items], limit)
    needs = [item.access for item in items[:limit]]
    pronoun = "it" if len(items) == 1 else "them"
    advice = advise_access(f"To pass {pronoun}, add:", *needs, environ=sandbox.environ)
    return f"the sandbox withheld {labels}", advice


@functools.lru_cache(maxsize=8)
def _search_project(git_dir: str, work_tree: str, names: tuple[str, ...]) -> tuple[str, ...]:
    """Return those of `names`, and the paths in the home directory, that tracked files contain."""
    patterns = [arg for pattern in (*names, _HOME_PATH_PATTERN) for arg in ("-e", pattern)]
    args = ("grep", "-IEwoh", "--no-color", "--no-line-number", "--no-column", *patterns)
    found = Git(git_dir, work_tree).run(*args, "--", *_NOT_CODE, ok_statuses=(0, 1, 128))
    return tuple(sorted(set(os.fsdecode(found).split())))


def _find_withheld_variables(sandbox: Sandbox) -> dict[str, Withheld]:
    settings = sandbox.settings
    if not sandbox.capabilities.withholds_secrets:
        return {}
    passed = settings.build_env(settings.environ, network=settings.policy.registry_credentials)
    return {
        name: Withheld(
            f"the password in {name}" if name in passed else f"the variable {name}",
            Grant("variable", name),
        )
        for name, value in sorted(settings.environ.items())
        if passed.get(name) != value
        and not name.startswith("GIT_CONFIG_")
        and name not in settings.policy.env
    }


def _list_redacted_files(sandbox: Sandbox) -> list[Withheld]:
    return [
        describe_path(sandbox, file.location.path, "the secrets in " if file.text else "")
        for file in (sandbox.settings.read_files() if sandbox.capabilities.has_own_home else ())
        if file.is_redacted
    ]


def _find_hidden_variable_paths(sandbox: Sandbox) -> dict[str, Withheld]:
    """Return the variables that name a path that the sandbox hides."""
    return {
        name: describe_path(sandbox, value, f"${name} at ")
        for name, value in sorted(sandbox.settings.environ.items())
        if os.path.isabs(value)
        and not _SHELL_STATE.fullmatch(name)
        and not variables.is_secret_variable(name, value)
        and sandbox.hides_path(value)
    }


def _find_login_suspects(
    sandbox: Sandbox, withheld_variables: dict[str, Withheld], output: str
) -> Iterator[Withheld]:
    """Yield the credentials that a download may have needed, if a server refused it."""
    if _AUTH_FAILURE.search(output):
        yield from _list_redacted_files(sandbox)
        for name, item in withheld_variables.items():
            if not variables.is_session_variable(name):
                yield item
    ssh_dir = os.path.join(sandbox.settings.home, ".ssh")
    if _SSH_FAILURE.search(output) and sandbox.hides_path(ssh_dir):
        yield describe_path(sandbox, ssh_dir)


def _iter_hidden_paths(sandbox: Sandbox, command: str, text: str) -> Iterator[str]:
    """Yield the paths in `text` that the sandbox hides from `command`."""
    root, home = sandbox.settings.repository.work_tree or os.sep, sandbox.settings.home
    argv = ("sh", "-c", _HOME.sub(lambda _: home, command))
    installations = host_tools.find_command_installations(argv, root, home)
    exposed = [os.path.realpath(path) for path in installations]
    for match in list(dict.fromkeys(_PATH.findall(_HOME.sub(lambda _: home, text))))[
        -PATHS_CHECKED_MAX:
    ]:
        path = os.path.normpath(os.path.join(root, match.rstrip(".")))
        if sandbox.hides_path(path) and not host_tools.is_within(os.path.realpath(path), exposed):
            yield os.path.realpath(path) if path.startswith(f"{root}/") else path


def describe_path(
    sandbox: Sandbox, path: str, prefix: str = "", *, is_cause: bool = False
) -> Withheld:
    """Return `path` as something withheld. `prefix` starts its label."""
    shown = format_path(path, sandbox.settings.home)
    return Withheld(f"{prefix}{shown}", Grant("read", path), is_cause)
