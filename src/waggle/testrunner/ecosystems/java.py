"""Java and other JVM languages: Maven, Gradle and JUnit.

A command that selects tests with `-Dtest=` runs no canary tests. It runs none on the base either,
so they are not reported as missing. `maven.sh` makes Maven keep going after a failed test.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Mapping
from typing import Any
from xml.etree import ElementTree as ET

from waggle.testrunner.ecosystems.base import (
    Ecosystem,
    ErrorPattern,
    OutputPatterns,
    RunnerSummary,
    TestCommand,
)
from waggle.testrunner.ecosystems.check_tools import ANY_ARGUMENTS, Linter, RunnerTool
from waggle.testrunner.ecosystems.ci_patterns import CiPatterns
from waggle.testrunner.ecosystems.expected_values import make_line_based_finder
from waggle.testrunner.ecosystems.manifests import encode_merged
from waggle.testrunner.ecosystems.project_files import Project
from waggle.testrunner.ecosystems.reporter_env import ReporterEnv

_GRADLE_FILES = ("build.gradle", "build.gradle.kts", "settings.gradle", "settings.gradle.kts")
_GRADLE_REPORTS = ("build/test-results/*/TEST-*.xml",)
_TEST_FILE = re.compile(
    r"(?P<module>.*?)src/test/java/(?:.*/)?(?:Test\w*|\w*(?:Tests?|TestCase))\.java"
)
_MAVEN_SHIM = os.path.join(os.path.dirname(__file__), "maven.sh")
_MAVEN_WRAPPER = re.compile(r"((?:^|[;&|(])\s*(?:\w+=\S* +)*)([\w./-]*/mvnw)(?!\S)")
_TEST_NAME = re.compile(r"((?:\w+\.)*\w+)(\$[\w$]+)?\.(\w+)([(\[{].*)?")
"""A reported test: its class, nested classes, method and parameters."""
SELECTION_CHARS_MAX = 30_000
"""A longer selection might not fit on a command line, so all tests run."""
_PACKAGE = re.compile(r"^package\s+[\w.]+\s*;", re.MULTILINE)
_JUNIT = (
    (re.compile(r"^import\s+org\.junit\.jupiter\.", re.MULTILINE), "jupiter.api.", "Assertions"),
    (re.compile(r"^import\s+org\.junit\.(?:Test|\*);", re.MULTILINE), "", "Assert"),
)
"""For JUnit 5 and 4: the import that identifies it, its subpackage, and its assertion class."""
_CANARIES = """{head}

import org.junit.{api}Test;

public class {container}Test {{
    @Test
    public void {passes}() {{
    }}

    @Test
    public void {fails}() {{
        try {{
            org.junit.{api}{asserts}.assertEquals(1, 2);
        }} catch (AssertionError expected) {{
            return;
        }}
        throw new AssertionError("a failing test passed");
    }}
}}
"""
_CANDIDATE_POM_ELEMENTS = frozenset(
    (
        "version", "name", "description", "url", "inceptionYear", "licenses", "developers",
        "contributors", "dependencies", "dependencyManagement", "scm", "issueManagement",
        "distributionManagement", "ciManagement", "organization", "mailingLists",
    )
)  # fmt: skip
_VERSION_PROPERTY = re.compile(r".*(?:version|release|revision|date|timestamp).*", re.IGNORECASE)
"""Properties that name a version. Other properties may make plugins skip tests."""


def _merge_pom(base: bytes | None, candidate: bytes) -> bytes | None:
    if (
        base is None
        or b"<!DOCTYPE" in candidate
        or b"<!ENTITY" in candidate
        or b"systemPath" in candidate
    ):
        return base  # entity expansion attacks, or libraries outside the working tree
    old, new = ET.fromstring(base), ET.fromstring(candidate)  # noqa: S314 - no entities
    namespace = old.tag.rpartition("}")[0] + "}" if "}" in old.tag else ""

    def select(tag: str, before: ET.Element | None, after: ET.Element | None) -> ET.Element | None:
        name = tag.removeprefix(namespace)
        if name in {"properties", "parent"} and before is not None and after is not None:
            return _merge_children(before, after, _select_version)
        return after if name in _CANDIDATE_POM_ELEMENTS else before

    merged = _merge_children(old, new, select)
    if namespace:
        ET.register_namespace("", namespace[1:-1])
    return encode_merged(
        _xml_to_comparable_dict(merged),
        (_xml_to_comparable_dict(old), base),
        (_xml_to_comparable_dict(new), candidate),
        lambda _: ET.tostring(merged, encoding="utf-8"),
    )


def _merge_children(
    old: ET.Element,
    new: ET.Element,
    select: Callable[[str, ET.Element | None, ET.Element | None], ET.Element | None],
) -> ET.Element:
    """Return `old` with the child that `select` returns for each tag in `old` or `new`."""
    merged = ET.Element(old.tag, old.attrib)
    tags = dict.fromkeys(child.tag for child in (*old, *new) if isinstance(child.tag, str))
    selected = (select(tag, old.find(tag), new.find(tag)) for tag in tags)
    merged.extend([child for child in selected if child is not None])
    return merged


def _select_version(
    tag: str, before: ET.Element | None, after: ET.Element | None
) -> ET.Element | None:
    """Choose a child of `properties` or `parent`, taking only versions from the candidate."""
    return after if _VERSION_PROPERTY.match(tag.rpartition("}")[2]) else before


def _xml_to_comparable_dict(element: ET.Element) -> dict[str, Any]:
    """Return `element` as a dict, so that the order of its children does not matter."""
    return {
        str(child.tag): ET.canonicalize(ET.tostring(child), strip_text=True)
        for child in element
        if isinstance(child.tag, str)
    }


def _build_maven_selection(reporter_env: ReporterEnv) -> str:
    """Return the value of `-Dtest` for `only_tests` and the canary tests, or "" to run all tests.

    That option overrides the project's own includes and excludes, so it names only unit test
    classes. A display name, or a test that Failsafe runs in a later phase, cannot be selected.
    """
    classes = {
        os.path.splitext(os.path.basename(path))[0]
        for path in reporter_env.files
        if "src/test/" in path and not re.search(r"/IT[A-Z]\w*\.|IT(?:Case)?\.", path)
    }
    patterns = set()
    for name in reporter_env.only_tests:
        match = _TEST_NAME.fullmatch(name)
        if match is None or match[1].rpartition(".")[2] not in classes:
            return ""
        # How to name nested and parameterized tests depends on the versions of Surefire and JUnit.
        patterns.add(f"{match[1]}*" if match[2] or match[4] else f"{match[1]}#{match[3]}")
    if patterns and reporter_env.passing_canary:
        patterns.add(f"{reporter_env.canary_container_name}Test")
    selection = ",".join(sorted(patterns))
    return selection if len(selection) <= SELECTION_CHARS_MAX else ""


_FRAMEWORK_FILES = (
    "junit-platform.properties", "testng.xml", "META-INF/services/org.junit.*",
    "META-INF/services/org.testng.*", "org/junit/**", "org/hamcrest/**", "org/assertj/**",
    "org/testng/**", "junit/framework/**",
)  # fmt: skip
_MAVEN_TEST_KEYS = (
    r"(?!.*(?:[vV]ersion|groupId|artifactId)$)(?:profiles\.profile.*?\.)?(?i:"
    r"properties\..*(?:skip(?:Tests|ITs|Exec)|test|argLine|surefire|groups).*"
    r"|build\.(?:test(?:Source|Output)Directory|extensions).*"
    r"|build\..*plugin\[[^\]]*(?:surefire|failsafe|exec-|antrun|groovy|gmaven).*"
    r"|build\..*plugin\[maven-compiler-plugin\].*\.(?:skip|test(?:Ex|In)cludes|phase).*)"
)


def _is_maven_module(project: Project, _command: str, directory: str) -> bool:
    name = re.escape(directory.partition("/")[0])
    return bool(re.search(rf"<module>\s*(?:\./)?{name}\b", project.read_text("pom.xml")))


def _is_gradle_project(project: Project, _command: str, directory: str) -> bool:
    settings = project.read_text("settings.gradle") + project.read_text("settings.gradle.kts")
    return os.path.basename(directory) in settings


class _Java(Ecosystem):
    name = "java"
    source_suffixes = (".java", ".kt", ".scala", ".groovy", ".clj")
    test_globs = (
        "**/*Test.java", "**/*Tests.java", "**/*TestCase.java", "**/*IT.java", "**/*Test.kt",
        "**/*Tests.kt", "**/*Spec.scala", "**/*Spec.groovy",
    )  # fmt: skip
    driver_globs = (
        "**/build.xml", "**/build.sbt", "**/*.gradle", "**/*.gradle.kts", "**/gradle/**",
        "**/mvnw*", "**/gradlew*", "**/junit-platform.properties", "**/META-INF/services/org.*",
        # What a class path would find before the runner's own.
        "**/org/junit/**", "**/org/hamcrest/**", "**/org/assertj/**", "**/org/mockito/**",
        "**/org/testng/**", "**/junit/framework/**", "**/*.class", "**/*.jar",
    )  # fmt: skip
    manifest_mergers = ((r"pom\.xml", _merge_pom),)

    ci_patterns = CiPatterns(
        spellings=((r"^\./(mvn|gradle)w ", r"\1 "),),
        harmless_options=(
            ("mvn|gradle", "-[oqB]|-ntp|--batch-mode|--offline|--continue|--no-daemon"),
        ),
        goal_runners=("mvn", "gradle"),
    )
    tools = (
        RunnerTool(
            "mvnw?",
            (*_FRAMEWORK_FILES, ".mvn/maven.config", ".mvn/jvm.config", ".mvn/extensions.xml"),
            {"pom.xml": _MAVEN_TEST_KEYS},
            command=rf"mvnw?(?!.*skipTests|.*test\.skip){ANY_ARGUMENTS}"
            " (?:test|verify|package|install)",
            reports="mvnw?",
            stops_early=r"(?<=/)mvnw\b",
            reaches=_is_maven_module,
        ),
        RunnerTool(
            "gradlew?",
            (*_FRAMEWORK_FILES, "*.gradle", "*.gradle.kts", "gradle.properties", "buildSrc/**"),
            command=rf"gradlew?(?!.* -x test){ANY_ARGUMENTS} \S*(?:[tT]est|check|build)",
            reports="gradlew?",
            stops_early=r"gradlew?\b(?!.*--continue)",
            reaches=_is_gradle_project,
        ),
        Linter("checkstyle:check|spotless:check|spotlessCheck"),
    )
    markers = ("pom.xml", *_GRADLE_FILES)

    def find_test_command(self, project: Project) -> TestCommand | None:
        modules = {name.partition("src/test/")[0] for name in project.files if "src/test/" in name}
        if project.find_existing("pom.xml"):
            program = (
                "./mvnw"
                if project.find_existing("mvnw") and not project.find_program("mvn")
                else "mvn"
            )
            is_built = project.find_existing(*(f"{module}target" for module in modules))
            combinable = project.is_program_installed("mvn") and is_built is not None
            return TestCommand(
                command=f"{program} -o -B test", reason="pom.xml", combinable=combinable
            )
        program = "./gradlew" if project.find_existing("gradlew") else "gradle"
        return TestCommand(
            command=f"{program} --offline --continue test",
            reason=project.find_existing(*_GRADLE_FILES) or "",
            combinable=project.find_existing(*(f"{module}build" for module in modules)) is not None,
        )

    def adapt_command_to_keep_reporters(self, command: str) -> str:
        """Run Maven's wrapper script through the shim, which PATH cannot do."""
        return _MAVEN_WRAPPER.sub(r'\1${EXAM_MAVEN:+sh "$EXAM_MAVEN"} \2', command)

    # Maven downloads the test dependencies only in the test phase.
    setup_command = ("mvn -B test -Dmaven.test.failure.ignore", ("pom.xml",))

    output_patterns = OutputPatterns(
        asserted=r"\bFailures: [1-9]|AssertionFailedError|ComparisonFailure",
        none_ran=r"No tests to run",
        needs_code=r"cannot find symbol|COMPILATION ERROR|Compilation failed",
    )
    error_patterns = (
        ErrorPattern(
            r"offline mode and the artifact (\S+) has not", "{0} has not been downloaded", ""
        ),
        ErrorPattern(r"\n\[ERROR\] \d+\) (\S+:jar:\S+)\n", "{0} has not been downloaded", ""),
        ErrorPattern(
            r"(?:target release: |release version )(\d+)(?: not supp)?",
            "the project needs Java {0}",
        ),
        ErrorPattern(
            r"Source option (\d+) is no longer supported",
            "the installed Java no longer supports source version {0}",
            "Use a newer source version: --test '{command} -Dmaven.compiler.source=8 "
            "-Dmaven.compiler.target=8'",
        ),
        ErrorPattern(
            r"No compiler is provided in this environment|JAVA_HOME",
            "no Java compiler is installed",
        ),
    )
    test_declaration_pattern = r"@Test\b"
    install_sources = (
        ("mvn", "from https://maven.apache.org"),
        ("gradle", "from https://gradle.org"),
    )

    canary_error_texts = ("{container}Test.java",)
    report_globs = (
        ("pom.xml", ("target/surefire-reports/TEST-*.xml", "target/failsafe-reports/TEST-*.xml")),
        ("build.gradle", _GRADLE_REPORTS),
        ("build.gradle.kts", _GRADLE_REPORTS),
    )
    wrapped_canary_name = "{container}Test.{fails}"
    summaries = (
        RunnerSummary(
            r"^(?:\[\w+\] )?Tests run: (?P<ran>\d+), Failures: (?P<failed>\d+),"
            r" Errors: (?P<errors>\d+), Skipped: (?P<skipped>\d+)\s*$",
            r"^(?:\[ERROR\] +)?(\w[\w.]*\([\w.]+\)|[\w.]+\.\w+) .*<<< (?:FAILURE|ERROR)!",
        ),
    )

    def install_reporters(
        self, reporter_env: ReporterEnv, environ: Mapping[str, str]
    ) -> dict[str, str]:
        """Add a class of canary tests next to one JUnit test in each module, and Maven's shim."""
        covered_modules = set()
        for path in sorted(reporter_env.files) if reporter_env.passing_canary else ():
            match = _TEST_FILE.fullmatch(path)
            if match is None or match["module"] in covered_modules:
                continue
            text = reporter_env.read_text(path) or ""
            package = _PACKAGE.search(text)
            api = next((names for pattern, *names in _JUNIT if pattern.search(text)), None)
            if api is None:
                continue
            covered_modules.add(match["module"])
            canaries = _CANARIES.format(
                # Keep the license header, which some builds require in every file.
                head=text[: package.end()] if package else "",
                container=reporter_env.canary_container_name,
                api=api[0],
                asserts=api[1],
                passes=reporter_env.passing_canary,
                fails=reporter_env.failing_canary,
            )
            reporter_env.write_text(
                os.path.join(
                    os.path.dirname(path), f"{reporter_env.canary_container_name}Test.java"
                ),
                canaries,
            )
        if not any(os.path.basename(path) == "pom.xml" for path in reporter_env.files):
            return {}
        reporter_env.install_wrapper(environ, _MAVEN_SHIM, "mvn")
        return {
            "EXAM_MAVEN": reporter_env.copy_to_report_dir(_MAVEN_SHIM, "maven.sh"),
            "EXAM_MAVEN_TESTS": _build_maven_selection(reporter_env),
        }

    expected_value_finder = make_line_based_finder(
        r"Tests?\.(?:java|kt)$",
        rb"^([ \t]*)(?:public )?(?:void|fun) (\w+)\(.*\{$",
        rb"^[ \t]*(?:Assert\.|Assertions\.)?assertEquals\((\d+), (?!.*, [\d.]+\);?$).*\);?$",
    )


JAVA = _Java()
