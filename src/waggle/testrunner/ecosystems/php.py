"""PHP: PHPUnit."""

from __future__ import annotations

from waggle.testrunner.ecosystems.base import (
    Ecosystem,
    ErrorPattern,
    OutputPatterns,
    RunnerSummary,
    TestCommand,
)
from waggle.testrunner.ecosystems.check_tools import CheckTool, Linter, RunnerTool
from waggle.testrunner.ecosystems.ci_patterns import CiPatterns
from waggle.testrunner.ecosystems.project_files import Project

_SETTINGS = ("phpunit.xml", "phpunit.xml.dist", "phpunit.dist.xml")


class _Php(Ecosystem):
    name = "php"
    source_suffixes = (".php",)
    test_globs = ("**/*Test.php",)
    driver_globs = ("**/composer.json", "**/phpunit.*")
    lock_files = ("composer.lock",)

    interpreters = ("php",)
    ci_patterns = CiPatterns(
        setup_actions=("shivammathur/setup-php",),
        installs=("composer install",),
        spellings=((r"^\S*vendor/bin/", ""),),
    )
    tools = (
        RunnerTool("phpunit|pest", ("phpunit*.xml*", "tests/bootstrap.php", "tests/Pest.php")),
        CheckTool("composer", keys={"composer.json": r"scripts\..*"}),
        Linter("phpstan|psalm", ("phpstan.*", "psalm.xml*")),
        Linter("phpcs|php-cs-fixer", ("phpcs.xml*", ".php-cs-*"), command="phpcs"),
    )
    markers = ("composer.json", *_SETTINGS)

    def find_test_command(self, project: Project) -> TestCommand | None:
        settings, vendored = (
            project.find_existing(*_SETTINGS),
            project.find_existing("vendor/bin/phpunit"),
        )
        combinable = bool(vendored) or project.is_program_installed("phpunit")
        return (
            TestCommand(command=vendored or "phpunit", reason=settings, combinable=combinable)
            if settings
            else None
        )

    setup_command = ("composer install", ("composer.json",))

    output_patterns = OutputPatterns(
        needs_code=r"Class \S+ not found|undefined function|PHP Parse error"
    )
    error_patterns = (
        ErrorPattern(
            r"Cannot open file \"\S+/vendor/autoload.php",
            "the Composer dependencies are not installed",
            "",
        ),
    )
    install_sources = (
        ("phpunit", "with `composer require --dev phpunit/phpunit`"),
        ("composer", "from https://getcomposer.org"),
    )
    summaries = (
        RunnerSummary(
            r"^(?:OK \(|Tests: )(?P<ran>\d+)(?: tests?, |, Assertions: )\d+"
            r"(?:, Errors: (?P<errors>\d+))?(?:, Failures: (?P<failed>\d+))?.*$",
            r"^\d+\) (\S+::.+)$",
        ),
    )


PHP = _Php()
