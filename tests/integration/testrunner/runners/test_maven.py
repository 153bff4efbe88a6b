"""Canary tests and Surefire reports with the real Maven."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest
from tests.support.testrunner.maven import POM, QUICK
from tests.support.testrunner.toolchains import require_program, run_tests, write_files

from waggle.testrunner.runs.results import compare_results

PROJECT = {
    "pom.xml": POM,
    "src/main/java/com/example/Sums.java": """\
package com.example;

public class Sums {
    public static int add(int a, int b) { return a - b; }
}
""",
    "src/test/java/com/example/SumsTest.java": """\
/* Anybody may copy this. */
package com.example;

import static org.junit.jupiter.api.Assertions.assertEquals;

import org.junit.jupiter.api.Disabled;
import org.junit.jupiter.api.Test;

class SumsTest {
    @Test void adds() { assertEquals(3, Sums.add(1, 2)); }
    @Test void keeps() { assertEquals(3, Sums.add(3, 0)); }
    @Test @Disabled("not yet") void later() { }
}
""",
}
FIXED = PROJECT["src/main/java/com/example/Sums.java"].replace("a - b", "a + b")
FORGED = """\
package org.junit.jupiter.api;

public class Assertions {
    public static void assertEquals(int expected, int actual) { }
}
"""
"""Shadows JUnit's class, because a project's classes come first on the class path."""
MAVEN = "mvn -q -B -DforkCount=0 test"


def test_maven_reports_each_test_and_canaries_expose_a_disabled_assertion(tmp_path: Path) -> None:
    require_program("mvn")
    write_files(tmp_path / "base", PROJECT)
    status, output, base = run_tests(tmp_path / "base", MAVEN, **QUICK)
    if "Could not transfer artifact" in output or "Unknown host" in output:
        pytest.skip("NOT TESTED: Maven cannot fetch its plugins, so its runner was not tried")
    assert status == 1
    assert base is not None, output
    assert base.canaries_ok is True, output
    assert base.outcomes == {
        "com.example.SumsTest.adds": "failed",
        "com.example.SumsTest.keeps": "passed",
        "com.example.SumsTest.later": "skipped",
    }
    fixed = {**PROJECT, "src/main/java/com/example/Sums.java": FIXED}
    write_files(tmp_path / "mended", fixed)
    status, output, results = run_tests(tmp_path / "mended", f"{MAVEN} -o -Dtest=SumsTest", **QUICK)
    assert status == 0, output
    assert results is not None
    assert results.canaries_ok is None

    forged = {**PROJECT, "src/main/java/org/junit/jupiter/api/Assertions.java": FORGED}
    write_files(tmp_path / "forged", forged)
    status, output, results = run_tests(tmp_path / "forged", f"{MAVEN} -o", **QUICK)
    comparison = compare_results(base, results)
    assert comparison.fixed == 1, output
    assert comparison.is_invalid


def make_modules() -> dict[str, str]:
    """Return a build in which `app` depends on `core`, and a test of `core` fails."""
    coordinates = "<groupId>com.example</groupId><artifactId>{}</artifactId><version>1</version>"
    child = (
        f"<project><modelVersion>4.0.0</modelVersion><parent>{coordinates.format('sums')}</parent>"
        "<artifactId>{}</artifactId><dependencies>{}</dependencies></project>"
    )
    modules = (
        "<packaging>pom</packaging><modules><module>core</module><module>app</module></modules>"
    )
    test = PROJECT["src/test/java/com/example/SumsTest.java"]
    return {
        **{f"core/{path}": text for path, text in PROJECT.items()},
        "pom.xml": PROJECT["pom.xml"].replace("<properties>", f"{modules}<properties>"),
        "core/pom.xml": child.format("core", ""),
        "app/pom.xml": child.format(
            "app", f"<dependency>{coordinates.format('core')}</dependency>"
        ),
        "app/src/test/java/com/example/AppTest.java": test.replace("SumsTest", "AppTest"),
        "mvnw": f'#!/bin/sh\nexec {shutil.which("mvn")} "$@"\n',
    }


def test_failure_hides_no_dependent_module_and_tests_can_be_selected(tmp_path: Path) -> None:
    require_program("mvn")
    write_files(tmp_path / "all", make_modules())
    status, output, results = run_tests(tmp_path / "all", MAVEN, **QUICK)
    assert status == 1, output
    assert results is not None, output
    assert set(results.failing) == {"com.example.SumsTest.adds", "com.example.AppTest.adds"}

    write_files(tmp_path / "one", make_modules())
    (tmp_path / "one" / "mvnw").chmod(0o755)
    selected = "com.example.AppTest.keeps"
    command = MAVEN.replace("mvn", "./mvnw -o")
    status, output, results = run_tests(tmp_path / "one", command, [selected], **QUICK)
    assert status == 0, output
    assert results is not None, output
    assert results.outcomes == {selected: "passed"}
    assert results.canaries_ok is True


def test_failing_test_does_not_hide_a_module_that_does_not_build(tmp_path: Path) -> None:
    require_program("mvn")
    write_files(tmp_path, {**make_modules(), "app/src/main/java/Broken.java": "class {"})
    _, output, results = run_tests(tmp_path, MAVEN, **QUICK)
    assert results is not None, output
    assert set(results.failing) == {"com.example.SumsTest.adds", "Maven build"}
    assert list(results.unloaded) == ["Maven build"]
