"""Make, CMake and the languages they build, chiefly C, plus other generic task runners.

They may run the tests of any other language, so they are used only if no other ecosystem finds
tests.
"""

from __future__ import annotations

import os
import re
import shlex

from waggle.testrunner.ecosystems.base import (
    TEST_OPTION_HINT,
    Ecosystem,
    ErrorPattern,
    MissingTarget,
    OutputPatterns,
    RunnerSummary,
    TestCommand,
)
from waggle.testrunner.ecosystems.check_tools import CheckTool, Linter, RunnerTool
from waggle.testrunner.ecosystems.project_files import Project
from waggle.testrunner.ecosystems.readers.makefiles import MAKEFILES, read_rules

_TESTS_OFF = re.compile(
    r"(?i)option\s*\(\s*(\w*(?:build|enable|with)_(?:unit_?)?test(?:s|ing))\s+\"[^\"]*\"\s+off\b"
)
"""CMake options that must be switched on to build the tests."""


def _find_cmake_command(project: Project) -> TestCommand | None:
    text = project.read_text("CMakeLists.txt")
    if not re.search(r"(?i)enable_testing|include *\( *ctest", text):
        return None
    test_options = "".join(f" -D {name}=ON" for name in _TESTS_OFF.findall(text))
    build_dirs = [
        name for name in os.listdir(project.root) if project.find_existing(f"{name}/CMakeCache.txt")
    ]
    directory = shlex.quote(min(build_dirs, default="build"))
    return TestCommand(
        command=f"cmake -S . -B {directory}{test_options} && cmake --build {directory} "
        f"&& ctest --test-dir {directory} --output-on-failure",
        reason="CMakeLists.txt has tests",
        combinable=False,
    )


class _Make(Ecosystem):
    name = "make"
    is_extension_language = True
    source_suffixes = (
        ".c", ".h", ".cc", ".cpp", ".cxx", ".hh", ".hpp", ".m", ".mm", ".s", ".asm",
    )  # fmt: skip
    test_globs = ("**/*_test.cc", "**/*_test.cpp", "**/*_test.c", "**/test_*.c")
    driver_globs = (
        "**/cmakelists.txt", "**/*.cmake", "**/meson.build", "**/configure", "**/configure.ac",
        "**/makefile", "**/gnumakefile", "**/makefile.*", "**/*.mk", "**/justfile",
        "**/sconstruct", "**/workspace", "**/build", "**/build.bazel",
    )  # fmt: skip

    tools = (
        RunnerTool(
            "ctest",
            ("CTestConfig.cmake", "CTestCustom.cmake*", "CMakePresets.json"),
            code=(
                "CMakeLists.txt",
                r"(?i)\b(?:\w*_tests?|set_tests_properties|enable_testing)\s*\([^)]*",
            ),
        ),
        CheckTool("make", task_files=MAKEFILES),
        CheckTool("just", task_files=("justfile", "Justfile", ".justfile")),
        CheckTool("task", task_files=("Taskfile.yml", "Taskfile.yaml")),
        Linter("clang-(?:format|tidy)", (".clang-format", ".clang-tidy"), command="clang-tidy"),
    )
    compiled_test_patterns = (
        r"(?i)test[^/]*\.(?:c|cc|cpp|cxx|m|mm)$",
        r"(?m)\bmain\s*\(|^\s*TEST\w*\s*\(",
    )
    markers = (*MAKEFILES, "Makefile.in", "Makefile.am", "CMakeLists.txt")

    def find_test_command(self, project: Project) -> TestCommand | None:
        makefile = project.find_existing(*MAKEFILES)
        source_file = makefile or project.find_existing("Makefile.in", "Makefile.am")
        if not source_file:
            return _find_cmake_command(project)
        text = project.read_text(source_file)
        if (
            project.find_program("cmake") and "cmake" not in text.lower()
        ):  # else it only wraps CMake
            with_cmake = _find_cmake_command(project)
            if with_cmake:
                return with_cmake
        declared_target = max(read_rules(text).keys() & {"test", "check"}, default="")
        target = declared_target or "check" * (source_file == "Makefile.am")
        if not target:
            return _find_cmake_command(project)
        if makefile:
            reason = f"{makefile} has a `{target}` target"
            return TestCommand(command=f"make {target}", reason=reason, combinable=False)
        configure = (
            "./configure" if project.find_existing("configure") else "autoreconf -i && ./configure"
        )
        reason = f"{source_file} provides `make {target}`"
        return TestCommand(command=f"{configure} && make {target}", reason=reason, combinable=False)

    output_patterns = OutputPatterns(
        passed=r"\b[1-9]\d*% tests passed",
        failed=r"^# (?:FAIL|ERROR): +[1-9]",
        none_ran=r"Nothing to be done for|^No tests were found",
        needs_code=r"^\S+:\d+:(?:\d+:)? (?:fatal )?error: |undefined ref",
        needs_code_or_setup=r"(?:No such file or directory|file not found)\n.*#\s*include\s*<",
        no_program=r"^make(?:\[\d+\])?: ([^\s:]+): (?:[Cc]ommand )?"
        r"(?:not found|No such file or directory)$",
    )
    error_patterns = (
        ErrorPattern(
            r"No rule to make target '(\w+)'\. ",
            "the Makefile has no target `{0}`",
            TEST_OPTION_HINT,
            MissingTarget,
        ),
        ErrorPattern(
            r"FATAL: (?:mkdir|lstat)\('(/[^']*)'",
            "Bazel cannot write to {0} in the sandbox",
            "In the test command, add --output_user_root=$HOME/bazel directly after `bazel`.",
        ),
        # The root stays as it is, because conda-forge's Bazel works only in its own.
        ErrorPattern(
            r"FATAL: Output base directory '(/[^']*)'",
            "Bazel cannot write to {0} in the sandbox",
            "In the test command, add --output_base=$HOME/bazel directly after `bazel`.",
        ),
        ErrorPattern(
            r"An error occurred during the fetch of repository '([^']+)'",
            "Bazel could not fetch the repository {0}",
            "Tests may have no network, so download it first with --setup 'bazel fetch //...'.",
        ),
    )
    test_declaration_pattern = r"\bTEST"
    summaries = (
        RunnerSummary(
            r"tests passed, (?P<failed>\d+) tests? failed out of (?P<ran>\d+)",
            r"^\t *\d+ - (\S+) \((?!Skipped|Disabled)",
        ),
        RunnerSummary(  # Automake
            r"^# TOTAL: +(?P<ran>\d+)\n# PASS: .*\n# SKIP: +(?P<skipped>\d+)\n# XFAIL: .*\n"
            r"# FAIL: +(?P<failed>\d+)\n# XPASS: .*\n# ERROR: +(?P<errors>\d+)$",
            r"^(?:FAIL|ERROR): (\S+)$",
        ),
    )


MAKE = _Make()
