"""Ruby: RSpec, minitest, Rake test tasks and Rails."""

from __future__ import annotations

import os
import re

from waggle.testrunner.ecosystems.base import (
    Blocker,
    Ecosystem,
    ErrorPattern,
    FinishedRun,
    OutputPatterns,
    RunnerSummary,
    TestCommand,
)
from waggle.testrunner.ecosystems.check_tools import CheckTool, Linter, RunnerTool
from waggle.testrunner.ecosystems.ci_patterns import CiPatterns
from waggle.testrunner.ecosystems.project_files import Project


class _Ruby(Ecosystem):
    name = "ruby"
    source_suffixes = (".rb",)
    test_globs = ("**/*_spec.rb", "**/*_test.rb")
    driver_globs = (
        "**/rakefile", "**/gemfile", "**/lib/minitest.rb", "**/lib/minitest/**", "**/lib/rspec.rb",
        "**/lib/rspec/**",
    )  # fmt: skip
    lock_files = ("gemfile.lock",)

    interpreters = ("ruby",)
    ci_patterns = CiPatterns(
        setup_actions=("ruby/setup-ruby",),
        installs=("gem (?:install|update)", "bundle install"),
        spellings=((r"^bundle exec ", ""),),
        goal_runners=("rake", "rails"),
    )
    tools = (
        RunnerTool(
            "rspec",
            (
                ".rspec",
                ".rspec-local",
                "spec_helper.rb",
                "rails_helper.rb",
                "lib/rspec.rb",
                "lib/rspec/**",
            ),
        ),
        RunnerTool(
            "rake|ruby|rails",
            ("test_helper.rb", "lib/minitest.rb", "lib/minitest/**"),
            command="(?:rake|rails) test",
            reports="",
        ),
        CheckTool("rake", task_files=("Rakefile",)),
        Linter("rubocop", (".rubocop*",)),
    )
    markers = ("Rakefile", "Gemfile", ".rspec", "spec/spec_helper.rb")

    def find_test_command(self, project: Project) -> TestCommand | None:
        bundled = "bundle exec " * bool(
            project.find_existing("Gemfile.lock")
        )  # the lock file exists once gems are installed
        if project.find_existing(".rspec", "spec/spec_helper.rb"):
            command, reason = f"{bundled}rspec", "spec"
        elif "TestTask" in project.read_text("Rakefile"):
            command, reason = f"{bundled}rake test", "Rakefile has tests"
        elif project.find_existing("bin/rails") and project.find_existing("test"):
            # Rails defines its test task itself, and `bin/rails` loads the bundle.
            return TestCommand(
                command="bin/rails test",
                reason="Rails application",
                combinable=project.is_program_installed("ruby"),
            )
        else:
            return None
        combinable = project.is_program_installed(command.partition(" ")[0])
        return TestCommand(command=command, reason=reason, combinable=combinable)

    setup_command = ("bundle install", ("Gemfile",))

    def find_missing_packages(self, run: FinishedRun) -> Blocker | None:
        for _, project in run.projects_by_working_dir:
            files = (name for name in project.files if os.sep not in name)
            texts = (
                project.read_text(name) for name in files if name.endswith(("Gemfile", ".gemspec"))
            )
            gems = re.findall(r"\b(?:gem|add_\w*dependency)[ (]+['\"]([\w-]+)", "\n".join(texts))
            for path in re.findall(r"cannot load such file -- ([\w/-]+)", run.text):
                for gem in {path.replace("/", "-"), path.partition("/")[0]}.intersection(gems):
                    return Blocker(
                        message=f"the gem {gem} is missing", next_step=self.suggest_setup(run)
                    )
        return None

    find_blocker = find_missing_packages
    output_patterns = OutputPatterns(needs_code=r"LoadError|NoMethodError|:\d+: syntax error")
    error_patterns = (
        ErrorPattern(
            r"Could not find (?:gem )?'?([\w-]+).* in (?:locally|any)", "the gem {0} is missing", ""
        ),
    )
    install_sources = (
        ("bundle", "with `gem install bundler`"),
        ("rspec", "with `gem install rspec`"),
        ("rake", "with `gem install rake`"),
    )
    summaries = (
        RunnerSummary(  # RSpec
            r"^(?P<ran>\d+) examples?, (?P<failed>\d+) failures?.*$", r"^rspec \S+ # (.+)$"
        ),
        RunnerSummary(  # minitest, test-unit
            r"^(?P<ran>\d+) (?:runs|tests), \d+ assertions, (?P<failed>\d+) failures,"
            r" (?P<errors>\d+) errors.*$",
            r"^(?: +\d+\) )?(?:Failure|Error):\s+(\S+#[^\s:]+|\w+\([\w:]+\))",
        ),
    )


RUBY = _Ruby()
