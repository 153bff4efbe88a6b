from __future__ import annotations

import re
from fnmatch import fnmatchcase

import pytest
from hypothesis import given
from hypothesis import strategies as st

from waggle.base.utils.globs import compile_globs, filter_matching_paths, filter_protected_paths

SEGMENTS = st.text(alphabet="ab*?", min_size=1, max_size=4) | st.just("**")
GLOBS = st.lists(SEGMENTS, min_size=1, max_size=6).map("/".join)
PATHS = st.lists(st.text(alphabet="ab", min_size=1, max_size=3), min_size=1, max_size=6).map(
    "/".join
)


def match_naively(glob: list[str], path: list[str]) -> bool:
    if not glob:
        return not path
    if glob[0] == "**":
        if len(glob) == 1:
            return bool(path)
        return any(match_naively(glob[1:], path[index:]) for index in range(len(path) + 1))
    return bool(path) and fnmatchcase(path[0], glob[0]) and match_naively(glob[1:], path[1:])


@given(glob=GLOBS, path=PATHS)
def test_matches_like_naive_recursive_matcher(glob: str, path: str) -> None:
    assert filter_matching_paths([path], [glob]) == [path] * match_naively(
        glob.split("/"), path.split("/")
    )


@given(globs=st.lists(GLOBS, min_size=1, max_size=4), path=PATHS)
def test_compiled_globs_match_like_individual_globs(globs: list[str], path: str) -> None:
    plain = [
        glob for glob in globs if "?" not in glob and not re.search(r"\*\*[^/]|[^/]\*\*", glob)
    ]
    if plain:
        assert bool(compile_globs(plain).fullmatch(path)) == bool(
            filter_matching_paths([path], plain)
        )


@pytest.mark.parametrize(
    ("glob", "path", "matches"),
    [
        ("tests/**", "tests/a.py", True),
        ("tests/**", "tests/a/b.py", True),
        ("tests/**", "tests", False),
        ("tests/**", "src/tests/a.py", False),
        ("tests/", "tests/a.py", True),
        ("/tests/", "tests/a.py", True),
        ("**/tests/**", "tests/a.py", True),
        ("**/tests/**", "a/b/tests/c/d.py", True),
        ("a/**/b", "a/b", True),
        ("a/**/b", "a/x/y/b", True),
        ("a/**/b", "a/x/b/c", False),
        ("**", "x", True),
        ("*", "x/y", False),
        ("a**b", "a/b", False),
        ("a**b", "axb", True),
        ("*.py", ".py", True),
        ("[ab].py", "a.py", True),
        ("[!ab].py", "a.py", False),
        ("[a", "[a", True),
        ("a.py", "axpy", False),
        ("**/conftest.py", "ConfTest.PY", True),
        ("**/*Test.java", "src/FooTest.java", True),
        ("**/*Test.java", "src/latest.java", False),
        ("caf\u00e9", "cafe\u0301", True),
        ("a\nb", "a\nb", True),
        ("a", "a\n", False),
    ],
)
def test_glob_matches_expected_paths(glob: str, path: str, *, matches: bool) -> None:
    assert filter_matching_paths([path], [glob]) == ([path] if matches else [])


@pytest.mark.parametrize("glob", ["", "/"])
def test_empty_glob_is_rejected(glob: str) -> None:
    with pytest.raises(ValueError, match="empty glob"):
        filter_matching_paths(["a"], [glob])


@pytest.mark.parametrize(
    ("glob", "path"),
    [
        ("/".join(["**", "a"] * 200) + "/b", "/".join(["a"] * 5_000)),
        ("*a" * 200 + "b", "a" * 20_000),
        ("**/" * 500 + "b", "/".join("a" * 2_000)),
    ],
)
def test_malicious_globs_and_paths_do_not_take_exponential_time(glob: str, path: str) -> None:
    assert filter_matching_paths([path], [glob]) == []


@pytest.mark.parametrize(
    ("glob", "path", "is_protected"),
    [
        ("Infra/**", "infra/job.yml", True),
        ("**/CLAUDE.md", "docs/claude.md", True),
        ("Dockerfile*", "dockerfile.dev", True),
        ("makefile", "Make\ufb01le", True),
        ("*Test.java", "SumTest.java", True),
        ("*Test.java", "latest.java", False),
        ("[!A-Z]x", "ax", True),
        ("Infra/**", "other/job.yml", False),
    ],
)
def test_a_protected_path_cannot_be_reached_by_another_spelling(
    glob: str, path: str, *, is_protected: bool
) -> None:
    assert bool(filter_protected_paths([path], [glob])) == is_protected
