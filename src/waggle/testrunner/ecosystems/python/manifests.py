"""Merge Python manifests, each according to what its tools read from it."""

from __future__ import annotations

import ast
import configparser
import io
import re

from waggle.base.utils.parsing import parse_python_source
from waggle.testrunner.ecosystems.manifests import (
    Table,
    encode_merged,
    make_directive_merger,
    make_toml_merger,
)

merge_pyproject = make_toml_merger(
    r"project\.(?!entry-points|scripts|gui-scripts)[^.]+(\..+)?|dependency-groups(\..+)?"
    r"|tool\.poetry\.(?:version|description|readme|license|authors|keywords|classifiers|extras"
    r"|(?:group\.[^.]+\.)?(?:dev-)?dependencies)(\..+)?|tool\.(?:uv|pdm)\.dev-dependencies(\..+)?"
)
_CANDIDATE_SECTIONS = re.compile(
    r"metadata|options(?!\.entry_points).*|bumpversion.*|bdist_wheel|wheel"
)


def merge_setup_cfg(base: bytes | None, candidate: bytes) -> bytes | None:
    """Merge setup.cfg by section, keeping the base's test tool settings."""
    old, new = (configparser.RawConfigParser() for _ in range(2))
    for parser, text in ((old, base or b""), (new, candidate)):
        parser.read_string(text.decode())
    sides = ({name: dict(config[name]) for name in config} for config in (old, new))
    before, after = sides
    merged = {
        name: value for name, value in before.items() if not _CANDIDATE_SECTIONS.fullmatch(name)
    }
    merged |= {name: value for name, value in after.items() if _CANDIDATE_SECTIONS.fullmatch(name)}
    return encode_merged(merged, (before, base), (after, candidate), _encode_ini)


def _encode_ini(table: Table) -> bytes:
    parser, text = configparser.RawConfigParser(), io.StringIO()
    parser.read_dict(table)
    parser.write(text)
    return text.getvalue().encode()


_CANDIDATE_ARGUMENTS = frozenset(
    (
        "name", "version", "description", "long_description", "long_description_content_type",
        "author", "author_email", "maintainer", "maintainer_email", "url", "project_urls",
        "download_url", "license", "keywords", "classifiers", "platforms", "python_requires",
        "install_requires", "extras_require", "packages", "py_modules", "package_dir",
        "package_data", "include_package_data", "zip_safe",
    )
)  # fmt: skip


def merge_setup_py(base: bytes | None, candidate: bytes) -> bytes | None:
    """Return the candidate's setup.py only if it differs in nothing but literal metadata."""
    return (
        candidate
        if base is not None
        and _dump_ast_without_metadata(base) == _dump_ast_without_metadata(candidate)
        else base
    )


def _dump_ast_without_metadata(text: bytes) -> str:
    tree = parse_python_source(text)
    for call in ast.walk(tree):
        if isinstance(call, ast.Call):
            call.keywords = [
                keyword
                for keyword in call.keywords
                if keyword.arg not in _CANDIDATE_ARGUMENTS or not _is_literal_argument(keyword)
            ]
    return ast.dump(tree)


def _is_literal_argument(argument: ast.keyword) -> bool:
    kinds = (ast.Constant, ast.List, ast.Tuple, ast.Dict, ast.expr_context)
    return all(isinstance(node, kinds) for node in ast.walk(argument.value))


merge_requirements = make_directive_merger(r"^\s*[-./~].*|^.*(?:://|@).*")
"""Takes the candidate's file, unless it changes installer options, paths or URLs."""
