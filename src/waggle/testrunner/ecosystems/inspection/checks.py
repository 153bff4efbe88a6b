"""Which test runner, type checker or linter a command line runs, and how far that tool reaches."""

from __future__ import annotations

import posixpath
import re

from waggle.testrunner.ecosystems.node.detect import list_workspace_members
from waggle.testrunner.ecosystems.project_files import Project
from waggle.testrunner.ecosystems.python.detect import collects_directory, find_venv_program

_CONFIG_SUFFIXES = ("js", "cjs", "mjs", "ts", "mts", "json", "yml")
_ARGUMENTS = r"(?: +\S+)*?"
TEST_RUNNERS = {
    "pytest": r"py\.?test|hatch test",
    "unittest": "unittest|nose2",
    "django": r"(?:manage\.py|django(?:-admin)?) test|runtests\.py",
    "node": rf"(?:node|tsx){_ARGUMENTS} --test",
    "jest": "jest|(?:react-scripts|craco) test",
    "go": "(?:rich)?go test|gotestsum|ginkgo",
    "cargo": r"cargo(?: \+\S+)? (?:test|nextest|llvm-cov|tarpaulin)",
    "maven": rf"mvnw?(?!.*skipTests|.*test\.skip){_ARGUMENTS} (?:test|verify|package|install)",
    "gradle": rf"gradlew?(?!.* -x test){_ARGUMENTS} \S*(?:[tT]est|check|build)",
    "deno": "deno test",
    "rake": "(?:rake|rails) test",
    **{name: name for name in (
        "vitest", "mocha", "ava", "tap", "jasmine", "karma", "bun test", "ng test", "rspec",
        "playwright test", "cypress run", "phpunit", "pest", "ctest", "bats", "prove", "mix test",
        "dotnet test", "swift test",
    )},
}  # fmt: skip
"""The pattern of each runner's command lines, by the runner's name."""
_STATIC_CHECKS = {
    "ruff format": "ruff format(?=.*--(?:check|diff))|ruff-format",
    "ruff": "ruff(?! format)|ruff-check",
    "format": r"(?:black|isort|prettier|dprint|rustfmt|(?:cargo|deno) fmt)(?=.* -*(?:check|c\b))",
    "gofmt": "(?:gofmt|gofumpt|goimports)(?! -w)",
    "clippy": r"cargo(?: \+\S+)? clippy",
    "migrations": "makemigrations(?=.*--check)",
    "eslint": "eslint|(?:next|ng) lint",
    "biome": "biome (?:check|ci|lint)",
    **{name: name for name in (
        "mypy", "pyright", "basedpyright", "ty check", "pyrefly", "flake8", "pylint", "bandit",
        "codespell", "tsc", "vue-tsc", "tsd", "svelte-check", "astro check", "oxlint", "xo",
        "stylelint", "knip", "go vet", "golangci-lint", "staticcheck", "cargo check", "deno lint",
        "deno check", "rubocop", "phpstan", "psalm", "phpcs", "shellcheck", "yamllint",
        "checkstyle:check", "spotless:check", "spotlessCheck", "manage.py check",
    )},
}  # fmt: skip
TOOLS = {
    name: re.compile(rf"(?<![\w.=-])(?:{pattern})(?![\w./=-])")
    for name, pattern in (TEST_RUNNERS | _STATIC_CHECKS).items()
}
INCLUDED_TOOLS = {"pytest": ("unittest", "django"), "clippy": ("cargo check",)}
"""The other tools whose work a tool does too."""
VARIANT = re.compile(
    r"(?<!\S)(?:-tags|--features|-P)[= ]?[\w,\"']+|--(?:all|no-default)-features"
    r"|(?<!\S)(?:-[pc]|--project|--config)[= ]\S+\.[cm]?(?:json|[jt]s)\b"
    r"|\b(?:black|isort|prettier|dprint)\b|(?<= )verify\b"
)
"""The parts of a command line that make a tool check something else."""
INSTALL = re.compile(
    r"(?:npm|pnpm|yarn|bun) (?:ci|install|i)(?: -[^g ]\S*)*$|yarn(?: --\S+)*$|uv sync\b"
    r"|(?:poetry|pdm|bundle|composer) install\b|go mod download|cargo fetch"
)
"""A command that installs the project's own dependencies."""
NO_CHECK = re.compile(
    r"(?:echo|printf|set|export|exit|true|rm|rimraf|mkdir|cp|mv|cat|ls|chmod|touch|sleep|which|for"
    r"|command|fi|done|esac|source|wait|git (?!diff)|(?:go|cargo) build|docker\S* (?:build|pull))\b"
    r"|\w+=\S*$|[{}]$|(?!\S*mvn).* (?:install|add|get)(?!\S)"
    r"|.*(?:\b(?:npm|pnpm|bun) (?:i|ci)\b"
    r"| --(?:version|exit-zero|if-present)\b|\|\| *(?:true|:|echo))"
)
"""A command that cannot find a fault in the project, or whose result is ignored."""
BUILD = re.compile(
    r"(?!.*(?:doc|image|storybook))(?:\b(?:npm|pnpm|yarn|bun|npx|turbo|nx|lerna|make|prisma)\b"
    r".*\b(?:build|compile|generate|codegen)\b|.*\b(?:build_ext|maturin develop|go generate)\b"
    r"|(?:(?:ba)?sh )?\S*(?:build|compile|generate)\S*\.sh\b)"
)
"""A command that produces files that tests may need."""
DATABASE_CLIENT = re.compile(r"[\s!({]*(?:psql|mysql|redis-cli)\s")
NEEDS_CONTAINER = re.compile(r"\b(?:docker|podman)\b")
NEEDS_DOWNLOAD = re.compile(r"\b(?:uvx|pipx|dlx|pre-commit|prek|tox|nox)\b")
ACTION_COMMANDS = {
    "golangci-lint-action": "golangci-lint run",
    "ruff-action": "ruff check",
    "black": "black --check .",
    "pre-commit/action": "pre-commit run --all-files",
    "prek-action": "prek run --all-files",
    "clippy-check": "cargo clippy",
    "staticcheck-action": "staticcheck ./...",
    "cypress-io/github-action": "cypress run",
}
"""The command that a CI action stands for, by the end of the action's name."""
STOPS_EARLY = re.compile(
    r"\bpy\.?test\b(?!.*--maxfail=0).* (?:-[qvs]*x[qvs]*|--exitfirst|--maxfail\S*)(?!\S)"
    r"| --?(?:bail|fail-?fast|stop-on-failure)(?![= ](?:0|false))\b"
    r"|\bcargo (?:test|nextest)\b(?!.*--no-fail-fast|.*--lib|.*--doc)"
    r"|\bgradlew?\b(?!.*--continue)|\bturbo\b(?!.*--continue)|\byarn workspaces run\b"
    r"|\b(?:pnpm\b(?!.*--no-bail).* (?:-r|--recursive)|lerna run)\b(?!.*--no-bail)|/mvnw\b"
)
"""A command that skips the remaining tests after a failure."""
KEEPS_GOING = re.compile(r"--no-bail|--continue|--maxfail=0|/mvnw\b")
"""A test command that overrides that. Maven's wrapper keeps going unless a script calls it."""
BAIL_SETTING = re.compile(r"""\bbail["']?\s*[:=]\s*(?:true|[1-9])""")
BAIL_FILES = {
    tool: ("package.json", *(f"{stem}.{suffix}" for suffix in _CONFIG_SUFFIXES))
    for tool, stem in (("jest", "jest.config"), ("vitest", "vitest.config"), ("mocha", ".mocharc"))
}
"""For each runner, the files in which `BAIL_SETTING` makes it stop at a failure."""
_LOCAL_FORMS = (
    (r"^(?:\./mvnw|mvn)(?!.* (?:-o|--offline)\b)", "mvn -o", "mvn"),
    (r"^(\./gradlew|gradle)(?!.*--offline)", r"\1 --offline --continue", "java"),
    (r"^cargo test(?!.*--no-fail-fast)", "cargo test --no-fail-fast", "cargo"),
    (r"^python(?= )", "python3", "python3"),
)
"""How to make a command work offline and keep going, and the program that this needs."""
_LAUNCHER = re.compile(
    r"^(?:\w+=\S* +|npx +|\S*/bin/"
    r"|(?:uv|poetry|pdm|pipenv) run +(?:--(?:group|extra|with\S*|python) \S+ +|-\S+ +)*)+"
)


def identify_tool(command: str) -> tuple[str, str]:
    """Return the known tool that `command` runs and its arguments, or two empty strings."""
    matches = ((name, pattern.search(command)) for name, pattern in TOOLS.items())
    return next(((name, command[match.end() :]) for name, match in matches if match), ("", ""))


def strip_launcher(command: str) -> str:
    """Return `command` without the variables and wrappers that only select its environment."""
    return re.sub(r"^python3\b", "python", _LAUNCHER.sub("", command))


def localize_command(project: Project, command: str) -> str:
    """Return a command from CI in a form that uses what is installed in `project`, if it can."""
    program, space, arguments = strip_launcher(command).partition(" ")
    if local := find_venv_program(project, program):
        variables = re.match(r"(?:\w+=\S* +)*", command)
        return f"{variables[0] if variables else ''}{local}{space}{arguments}"
    for pattern, replacement, required in _LOCAL_FORMS:
        if project.is_program_installed(required):
            command = re.sub(pattern, replacement, command)
    return command


def reaches_directory(project: Project, tool: str, command: str, directory: str) -> bool:  # noqa: PLR0911 - one for each tool
    """Return whether `tool`, run by `command` in `project`, also covers a package below it."""
    name, inner = re.escape(directory.partition("/")[0]), project.enter(directory)
    match tool:
        case "pytest" | "unittest" | "django":
            return collects_directory(project, directory, with_pytest=tool == "pytest")
        case "jest" | "vitest" | "node":
            return directory in list_workspace_members(project)
        case "go" | "go vet" | "golangci-lint" | "staticcheck":
            return not inner.find_existing("go.mod")
        case "cargo" | "clippy":
            manifest = project.read_text("Cargo.toml")
            is_excluded = re.search(rf"""(?m)^exclude *= *\[[^\]]*["']{name}\b""", manifest)
            is_own_workspace = "[workspace]" in inner.read_text("Cargo.toml")
            runs_all = (
                re.search(r"--(?:workspace|all)(?!\S)", command) or "[package]" not in manifest
            )
            return bool(runs_all) and not is_excluded and not is_own_workspace
        case "maven":
            return bool(re.search(rf"<module>\s*(?:\./)?{name}\b", project.read_text("pom.xml")))
        case "gradle":
            settings = project.read_text("settings.gradle") + project.read_text(
                "settings.gradle.kts"
            )
            return posixpath.basename(directory) in settings
    return tool == "deno"
