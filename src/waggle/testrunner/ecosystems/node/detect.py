"""Detect the test command and the install command of a JavaScript project."""

from __future__ import annotations

import os
import re

from msgspec import structs

from waggle.base.utils.globs import filter_matching_paths
from waggle.base.utils.parsing import get_nested, get_table, parse_yaml
from waggle.testrunner.ecosystems.base import TestCommand, format_first_path_and_count
from waggle.testrunner.ecosystems.packages.formats import NODE_DEPENDENCY_KINDS
from waggle.testrunner.ecosystems.project_files import SOURCES_MAX, Project
from waggle.testrunner.ecosystems.readers.package_scripts import read_scripts

_MANAGER_BY_LOCK_FILE = {
    "pnpm-lock.yaml": "pnpm",
    "yarn.lock": "yarn",
    "bun.lock": "bun",
    "bun.lockb": "bun",
    "package-lock.json": "npm",
    "npm-shrinkwrap.json": "npm",
}
_TEST_FILE = re.compile(r"(?:^|/)(?:test|tests|__tests__)/.*\.[cm]?[jt]s$|[._-]test\.[cm]?[jt]s$")
_RUNNERS = {"vitest": "vitest run", "jest": "jest", "mocha": "mocha", "ava": "ava"}
_RUNNER_IMPORT = re.compile(r"""["'](?:vitest|@jest/globals)["']""")
"""Shows that a file belongs to another runner, even if an editor has also imported `node:test`."""
_RECURSIVE_PNPM = re.compile(r"pnpm(?: --[\w=-]+)* (?:-r|--recursive)(?!.*bail)(?: [\w:=-]+)+")
_OTHER_ECOSYSTEM_COMMAND = re.compile(
    r"\b(?:python\d?|pytest|tox|cargo|go|make|mvn|deno|rake|rspec)\b"
)


def detect_package_manager(project: Project) -> tuple[str, str]:
    """Return the project's package manager, and its lock file or `package.json`."""
    declared = str(project.read_toml_or_json("package.json").get("packageManager") or "").partition(
        "@"
    )[0]
    locks = [
        lock
        for lock in _MANAGER_BY_LOCK_FILE
        if project.find_existing(lock) and declared in {"", _MANAGER_BY_LOCK_FILE[lock]}
    ]
    if locks:
        return _MANAGER_BY_LOCK_FILE[locks[0]], locks[0]
    return declared if declared in _MANAGER_BY_LOCK_FILE.values() else "npm", "package.json"


def list_workspace_members(project: Project) -> list[str]:
    """Return the directories of the packages in the workspace that `project` is the root of."""
    declared = project.read_toml_or_json("package.json").get("workspaces")
    declared = get_nested(declared, "packages") or declared
    globs = [*_list_strings(declared), *_read_pnpm_globs(project)]
    if not globs:
        return []
    included = [f"{os.path.normpath(glob)}/package.json" for glob in globs if glob[0] != "!"]
    excluded = [f"{os.path.normpath(glob[1:])}/package.json" for glob in globs if glob[0] == "!"]
    manifests = [name for name in project.files if name.endswith("/package.json")]
    left_out = set(filter_matching_paths(manifests, excluded))
    members = filter_matching_paths(manifests, included)
    return [os.path.dirname(manifest) for manifest in members if manifest not in left_out]


def _read_pnpm_globs(project: Project) -> list[str]:
    try:
        settings = parse_yaml(project.read_text("pnpm-workspace.yaml"))
    except ValueError:  # pnpm will report it, and each package is then tested or named by itself
        return []
    return _list_strings(settings.get("packages"))


def _list_strings(value: object) -> list[str]:
    if not isinstance(value, list):
        return []
    return [item for item in value if item and isinstance(item, str)]


def _find_workspace_root(project: Project) -> Project:
    """Return the directory that holds the lock file and the installed packages of `project`."""
    roots = (
        ancestor
        for ancestor in project.ancestors
        if os.path.relpath(project.root, ancestor.root) in list_workspace_members(ancestor)
    )
    return next(roots, project)


def _uses_modern_yarn(project: Project) -> bool:
    """Return whether the project uses Yarn 2 or later, whose options differ from Yarn 1."""
    return "__metadata:" in project.read_text("yarn.lock")


def _list_dependencies(project: Project) -> set[str]:
    manifest = project.read_toml_or_json("package.json")
    return {name for kind in NODE_DEPENDENCY_KINDS for name in get_table(manifest, kind)}


def _has_installed_packages(project: Project) -> bool:
    return project.find_existing("node_modules", ".pnp.cjs") is not None


def _read_test_script(project: Project) -> str:
    script = read_scripts(project.read_text("package.json")).get("test", "")
    return "" if "no test specified" in script else script


def find_test_command(project: Project) -> TestCommand | None:
    """Return the test command for a directory that has a package.json."""
    root = _find_workspace_root(project)
    manager, _ = detect_package_manager(root)
    script = _read_test_script(project)
    if not project.find_program(manager) and not re.search(rf"\b{manager}\b", script):
        manager = "npm"  # npm can run scripts that do not call another manager
    can_run = project.is_program_installed(manager) and (
        _has_installed_packages(root) or not _list_dependencies(project)
    )
    if script:
        preview = script if len(script) < 60 else f"{script[:57]}..."
        ci_prefix = "CI=true " if re.search(r"react-scripts|craco", script) else ""  # no watch mode
        command = f"{ci_prefix}{manager} {'run ' * (manager == 'bun')}test"
        return TestCommand(
            command=_add_keep_going(project, command, script),
            reason=f"package.json has the test script `{preview}`",
            combinable=can_run and not _OTHER_ECOSYSTEM_COMMAND.search(script),
        )
    workspace_command = _find_workspace_command(project, manager)
    if workspace_command:
        return structs.replace(workspace_command, combinable=can_run)
    return _find_installed_runner(project) or find_fallback_test_command(project)


def _add_keep_going(project: Project, command: str, script: str) -> str:
    """Return `command`, changed so that its `script` tests every package even if one fails."""
    hooks = read_scripts(project.read_text("package.json")).keys() & {"pretest", "posttest"}
    if _RECURSIVE_PNPM.fullmatch(script) and "posttest" not in hooks:
        # The option cannot be passed on: `pnpm --no-bail test` exits with 0 if the script fails.
        before = "pnpm run pretest && " if hooks else ""
        return before + script.replace("pnpm", _build_pnpm_prefix(project), 1)
    if re.search(r"\bturbo (?!.*(?:[;&|]| -- |--continue))", script):
        return f"{command}{' --' if command.startswith('npm') else ''} --continue"
    return command


def _build_pnpm_prefix(project: Project) -> str:
    """Return pnpm with the options that make it test every package even if one fails.

    Recent versions skip the dependents of a failed package unless the order is ignored. The order
    is kept if testing a package also builds it.
    """
    members = map(project.enter, list_workspace_members(project))
    declared = (read_scripts(member.read_text("package.json")) for member in members)
    builds = any("pretest" in scripts or "build" in scripts.get("test", "") for scripts in declared)
    return "pnpm --no-bail" if builds else "pnpm --no-bail --no-sort"


def _find_workspace_command(project: Project, manager: str) -> TestCommand | None:
    """Return a command that tests every package of a workspace without a root test script."""
    members = list_workspace_members(project)
    tested = [member for member in members if _read_test_script(project.enter(member))]
    if not tested:
        return None
    commands = {
        "pnpm": f"{_build_pnpm_prefix(project)} -r test",
        "yarn": "yarn workspaces foreach -A run test",
        "npm": "npm test --workspaces --if-present",
        "bun": "bun run --filter '*' test",
    }
    if manager == "yarn" and not _uses_modern_yarn(project):
        manager = "npm"  # Yarn 1 stops at the first package that fails or has no test script
    return TestCommand(
        command=commands[manager],
        reason=f"a workspace with test scripts in {format_first_path_and_count(tested)}",
    )


def _find_installed_runner(project: Project) -> TestCommand | None:
    declared = _list_dependencies(project)  # the others are only dependencies of dependencies
    for name, command in sorted(_RUNNERS.items(), key=lambda item: item[0] not in declared):
        program = os.path.join("node_modules", ".bin", name)
        if project.find_existing(program):
            return TestCommand(
                command=f"node_modules/.bin/{command}", reason=f"{name} is installed"
            )
    return None


def find_fallback_test_command(project: Project) -> TestCommand | None:
    """Return the command for tests that only need Node's built-in runner."""
    tests = [name for name in project.files if _TEST_FILE.search(name)]
    builtin_tests = [
        name
        for name in tests[:SOURCES_MAX]
        if re.search(r"""["']node:test["']""", text := project.read_text(name))
        and not _RUNNER_IMPORT.search(text)
    ]
    return (
        TestCommand(
            command="node --test",
            reason=f"{format_first_path_and_count(builtin_tests)}, using node:test",
        )
        if builtin_tests
        else None
    )


def build_install_command(project: Project) -> str:
    """Return the command that installs the project's packages from its lock file."""
    project = _find_workspace_root(project)
    manager, lock = detect_package_manager(project)
    if manager == "npm":
        return "npm ci" if lock.startswith(("package-lock", "npm-")) else "npm install"
    program = manager if project.is_program_installed(manager) else f"npx -y {manager}"
    if not project.find_existing(lock) or lock == "package.json":
        return f"{program} install"
    return (
        f"{program} install {'--immutable' if _uses_modern_yarn(project) else '--frozen-lockfile'}"
    )


def describe_missing_packages(project: Project, output: str) -> str:
    """Return a message about declared packages that were not found, or ""."""
    specifiers = re.findall(
        r"Cannot find (?:module|package) ['\"]([^'\"]+)|Failed to resolve import \"([^\"]+)", output
    )
    names = dict.fromkeys(
        _get_package_name(required or imported) for required, imported in specifiers
    )
    declared = _list_dependencies(project)
    if missing := [name for name in names if name in declared]:
        verb = "is" if len(missing) == 1 else "are"
        return f"{', '.join(missing[:5])} {verb} not installed"
    if re.search(r"node_modules missing|doesn't seem to have been installed", output):
        return "the project's packages are not installed"
    return ""


def _get_package_name(specifier: str) -> str:
    return "/".join(specifier.split("/")[: 2 if specifier.startswith("@") else 1])
