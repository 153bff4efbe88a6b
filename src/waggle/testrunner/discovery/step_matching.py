"""Decide whether a step of CI checks nothing, or is run by the project's commands. Pure.

Only the same command, directory and variables cover a step. Each ecosystem lists what is known
to be harmless; any other difference leaves the step not run.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Collection, Iterator, Mapping, Sequence

from msgspec import Struct, structs

from waggle.testrunner.changes.relative_paths import prepend_cd
from waggle.testrunner.discovery.ci_workflows import CiStep
from waggle.testrunner.ecosystems import CI_PATTERNS
from waggle.testrunner.ecosystems.readers.shell import SimpleCommand, join_path, parse_script

_ACTIONS = "|".join(action for patterns in CI_PATTERNS for action in patterns.setup_actions)
_INSTALLS = "|".join(install for patterns in CI_PATTERNS for install in patterns.installs)
_VARIABLES = "|".join(name for patterns in CI_PATTERNS for name in patterns.harmless_variables)
_NO_CHECK_ACTION = re.compile(_ACTIONS, re.IGNORECASE)
_NO_CHECK_COMMAND = re.compile(
    r"(?s)(?!.*(?:--dry-run|--check|\$\{\w+:?\?))(?:sudo )?"
    rf"(?:echo|mkdir|cd|set -[eux]+(?:o pipefail)?$|{_INSTALLS})(?: .*)?"
)
_HARMLESS_VARIABLE = re.compile(rf"CI=(?:true|1)|(?:{_VARIABLES})=.*")
_DEPENDS_ON_ORDER = re.compile(
    r"(?:|export|unset|set|shopt|source|\.|eval|exec|exit|trap|alias|git|diff|cmp|grep|test|\[+)"
    r"(?: |$)"
)
"""A command that changes the shell, or inspects what the commands before it did."""
_SHELL_STATE = frozenset({"export", "unset", "set", "shopt", "pushd", "popd", "true", ":", "exit"})
"""Programs that only prepare or end a script."""
_LITERAL_ASSIGNMENT = re.compile(r"\w+=[^$~]*")
_SUBSTITUTION = re.compile(r"\$\([^()]*\)")
_SHELL_OPTIONS = re.compile(r"(?:ba)?sh(?: -[eux]+| -[eux]*o pipefail)* -[eux]*c")
_UNSET = re.compile(r"(?s)env((?: -u \w+)+) ([\w.].*)")
_EXPRESSION = re.compile(r"\$\{\{[^}]{0,60}\}*|\$\[\[|!reference|\$\{?(?:CI|GITHUB|RUNNER)_\w+\}?")


class Execution(Struct, frozen=True):
    """A command or a whole script, without its harmless differences."""

    command: str
    directory: str
    variables: frozenset[tuple[str, str]]


def normalize_command(command: SimpleCommand) -> str:
    """Return the program and arguments of `command` in their standard spelling."""
    text = shlex.join(command.argv)
    for patterns in CI_PATTERNS:
        for pattern, replacement in patterns.spellings:
            text = re.sub(pattern, replacement, text)
        for program, options in patterns.harmless_options:
            if re.match(rf"(?:{program}) ", text):
                text = re.sub(rf" (?:{options})(?!\S)", "", text)
    return text


def _is_preparation(command: SimpleCommand) -> bool:
    text = normalize_command(command)
    return bool(_NO_CHECK_COMMAND.fullmatch(text)) and not command.redirections


def summarize_step(step: CiStep) -> str:
    """Return the action or script of `step` on one line, without its installs."""
    commands = [command.text for command in _split_independent(step.script, "")]
    text = "\n".join(commands) or step.script or step.action
    return " ".join(text.strip().replace("\\\n", "").replace("\n", "; ").split())


def is_no_check(step: CiStep) -> bool:
    """Return whether all of `step` is known to only check out, cache, install, upload or wait."""
    if not step.script:
        return step.is_barrier or bool(_NO_CHECK_ACTION.fullmatch(step.action))
    script = parse_script(step.script)
    return not step.unread and script.is_sequence and all(map(_is_preparation, script.commands))


def explain_unread(step: CiStep) -> str:
    """Return why no command can be compared with `step`, or ""."""
    if step.unread:
        return step.unread
    if not step.script:
        return "this step is an action, and waggle runs only shell commands"
    if expression := _EXPRESSION.search(f"{step.script} {step.directory}"):
        return f"this step uses {expression[0]}, whose value only CI knows"
    for name, value in list_relevant_variables(step.variables):
        if re.search(r"\$|!reference", value) or not name.isidentifier():
            return f"this step uses the variable {name}, whose value only CI knows"
    return ""


def list_relevant_variables(variables: Mapping[str, str]) -> list[tuple[str, str]]:
    """Return the names and values in `variables` that may change a result."""
    return [item for item in variables.items() if not _HARMLESS_VARIABLE.fullmatch("=".join(item))]


def format_step(step: CiStep) -> str:
    """Return a test command that runs all of `step` with its shell, directory and variables."""
    command = step.script.strip()
    if not re.fullmatch(r"""(?!time )[\w.][\w ./:=,@+'"-]*""", command):
        command = f"{step.shell} -c {shlex.quote(command)}"
    variables = [
        f"{name}={shlex.quote(value)}" for name, value in list_relevant_variables(step.variables)
    ]
    return prepend_cd(join_path("", step.directory), " ".join([*variables, command]))


def is_run(step: CiStep, running: Collection[Execution]) -> bool:
    """Return whether `running` includes all of `step`, or each of its independent commands."""
    directory = join_path("", step.directory)
    if _describe_script(step.script, step.shell, directory, step.variables) in running:
        return True
    commands = _split_independent(step.script, directory)
    return bool(commands) and all(
        _describe_command(command, step.variables) in running for command in commands
    )


def split_step(step: CiStep) -> list[CiStep]:
    """Return a step for each command of `step` but its installs, if they mean the same apart."""
    commands = _split_independent(step.script, join_path("", step.directory))
    if not commands or re.search(r"\b(?:export|mkdir|set) ", step.script):
        return [step]
    return [structs.replace(step, script=item.text, directory=item.directory) for item in commands]


def list_missing_commands(
    step: CiStep, scripts: Sequence[str], env: Mapping[str, str]
) -> list[str]:
    """Return the commands of `step` that may check something, and that none of `scripts` has.

    Of the variables, only those in front of a command count. They can select another suite.
    """
    running: set[Execution] = set()
    for script in scripts:
        running.update(list_executions(script, env))
        # The exit status of a substitution, as in `$(mktemp -d)`, is lost, so it checks nothing.
        commands = parse_script(_SUBSTITUTION.sub("$SUBSTITUTED", script)).commands
        if all(item.operator in {"&&", ""} for item in commands):  # even after `source` or `export`
            running.update(_describe_command(item, env) for item in commands)
    if is_run(step, running):
        return []
    missing = []
    for command in parse_script(step.script, join_path("", step.directory)).commands:
        if not command.argv or command.argv[0] in _SHELL_STATE or _is_preparation(command):
            continue
        wanted = _describe_command(command, {})
        is_present = any(
            (item.command, item.directory) == (wanted.command, wanted.directory)
            and item.variables >= wanted.variables
            for item in running
        )
        if not is_present:
            text = " ".join(command.text.replace("\\\n", " ").split())
            missing.append(prepend_cd(command.directory, text))
    return list(dict.fromkeys(missing))


def list_assigned_names(script: str) -> set[str]:
    """Return the variables that `script` exports, or sets for one of its commands."""
    words: list[str] = []
    for command in parse_script(script).commands:
        words += command.assignments
        if command.argv[:1] == ("export",):
            words += command.argv[1:]
    return {word.partition("=")[0] for word in words}


def list_executions(
    script: str, variables: Mapping[str, str], directory: str = "", shell: str = "sh"
) -> Iterator[Execution]:
    """Yield `script` itself, and each command in it that must succeed for it to succeed."""
    yield _describe_script(script, shell, directory, variables)
    parsed = parse_script(script, directory)
    operators = script.strip()
    for command in parsed.commands:
        operators = operators.replace(command.text, "", 1)
    # Even with -e, the shell ignores a failure of `a` in `a && b; c`.
    if re.search(r"[;\n]", operators) and ("&&" in operators or not _exits_on_error(shell)):
        return
    for written in _apply_exports(script, parsed.commands) if parsed.is_sequence else ():
        command, remaining = _apply_unset(written, variables)
        execution = _describe_command(command, remaining)
        yield execution
        inner_shell = " ".join(command.argv[:-1])
        if _SHELL_OPTIONS.fullmatch(inner_shell):
            inherited = dict(execution.variables)
            yield from list_executions(command.argv[-1], inherited, command.directory, inner_shell)
        elif _DEPENDS_ON_ORDER.match(execution.command) and not _is_preparation(command):
            return


def _apply_exports(script: str, commands: Sequence[SimpleCommand]) -> list[SimpleCommand]:
    """Return the `commands` of `script`, with exported constants in front of the later ones."""
    if "(" in script:  # an export ends with its subshell
        return list(commands)
    exported: tuple[str, ...] = ()
    applied = []
    for command in commands:
        words = command.argv[1:]
        is_export = command.argv[:1] == ("export",) and words and not command.redirections
        if is_export and all(map(_LITERAL_ASSIGNMENT.fullmatch, words)):
            exported += words
        else:
            applied.append(structs.replace(command, assignments=exported + command.assignments))
    return applied


def _apply_unset(
    command: SimpleCommand, variables: Mapping[str, str]
) -> tuple[SimpleCommand, Mapping[str, str]]:
    """Return the command behind `env -u NAME`, and `variables` without those names."""
    match = _UNSET.fullmatch(command.text)
    if match is None:
        return command, variables
    remaining = {name: value for name, value in variables.items() if name not in match[1].split()}
    inner = parse_script(match[2], command.directory).commands[0]
    exported = [word for word in command.assignments if word.split("=")[0] not in match[1].split()]
    return structs.replace(inner, assignments=(*exported, *inner.assignments)), remaining


def _split_independent(text: str, directory: str) -> list[SimpleCommand]:
    """Return the checking commands of a script if they mean the same apart, or else nothing."""
    script = parse_script(text, directory)
    commands = [item for item in _apply_exports(text, script.commands) if not _is_preparation(item)]
    depends_on_order = any(map(_DEPENDS_ON_ORDER.match, map(normalize_command, commands)))
    if not script.is_sequence or (depends_on_order and len(commands) > 1):
        return []
    return commands


def _exits_on_error(shell: str) -> bool:
    return bool(re.search(r" -[ux]*e", shell))


def _describe_script(
    script: str, shell: str, directory: str, variables: Mapping[str, str]
) -> Execution:
    """Return `script`, marked with the options of `shell` that can change its exit status."""
    text = script.strip()
    if _exits_on_error(shell) and re.fullmatch(r"[\w\s./:=,@+-]+", text):
        text = re.sub(r"\s*\n\s*", " && ", text)
    if _exits_on_error(shell) and re.search(r"[;\n]", text):
        text = f"set -e\n{text}"
    if "pipefail" in shell and "|" in text:
        text = f"set -o pipefail\n{text}"
    if shell.startswith("bash") and re.search(r"\[\[|\(\(|&>|\{.*,|==", text):
        text = f"#!bash\n{text}"  # sh may take this syntax for something else and succeed
    return Execution(text, directory, frozenset(list_relevant_variables(variables)))


def _describe_command(command: SimpleCommand, variables: Mapping[str, str]) -> Execution:
    text = normalize_command(command)
    if command.redirections or re.search(r"[$*?{~]", text):  # the quoting matters
        text = re.sub(r"^(?:\w+=(?:'[^']*'|[\w./:@,+=%-])* )*", "", command.text)
    assigned = dict(word.split("=", 1) for word in command.assignments)
    return Execution(
        text, command.directory, frozenset(list_relevant_variables({**variables, **assigned}))
    )
