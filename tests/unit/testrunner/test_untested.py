"""Which parts of a project are reported as having no tests."""

from __future__ import annotations

from waggle.testrunner.suites.untested import FILES_MIN, _describe_uncovered_files


def test_tests_with_dotted_names_cover_their_language() -> None:
    paths = ["shop/tests.py", *(f"shop/part{n}.py" for n in range(FILES_MIN))]
    command = "python manage.py test"
    assert not _describe_uncovered_files(paths, ["shop.tests.PageTests.test_price"], command)
    assert _describe_uncovered_files(paths, ["other.tests.PageTests.test_price"], command)
