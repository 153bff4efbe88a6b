"""The folds and extensions with which a space is opened: those of the packages that are present.

Most commands read an up-to-date view, or fold only one or two kinds of entry, so nothing here is
imported before it is needed. Without a package, its kinds are unknown ones, which are kept and
skipped.
"""

from __future__ import annotations

import json
import os
from functools import cache

from waggle.core.log.view.registry import LazyExtension, Registry
from waggle.core.log.view.view import LazyFold
from waggle.interfaces import declarations

_DIRECTORY = os.path.dirname(__file__)


@cache
def is_package_present(package: str) -> bool:
    """Return whether this installation has `package`, such as `workqueue`, without importing it."""
    return os.path.isfile(os.path.join(_DIRECTORY, "..", package, "__init__.py"))


def _is_present(import_path: str) -> bool:
    return is_package_present(import_path.partition(".")[0])


def _read_schema(fold: str) -> str:
    """Return the copy of a fold's schema, with which a view is created without importing it."""
    return "\n".join(_load_schemas()[fold])


@cache
def _load_schemas() -> dict[str, list[str]]:
    with open(os.path.join(_DIRECTORY, "fold_schemas.json"), encoding="utf-8") as file:
        schemas: dict[str, list[str]] = json.load(file)["schemas"]
    return schemas


def _build_registry() -> Registry:
    folds = []
    for name, version, schema_hash, kinds, import_path in declarations.FOLDS:
        if _is_present(import_path):
            folds.append(LazyFold(name, version, schema_hash, kinds, import_path, _read_schema))
    extensions = []
    for point, import_path, fold_names in declarations.EXTENSIONS:
        if _is_present(import_path):
            extensions.append(LazyExtension(point, import_path, fold_names))
    return Registry(folds, extensions)


REGISTRY = _build_registry()
FOLDS = REGISTRY  # its name in earlier versions
