"""How the packages above the core add to it, without the core naming any of them.

A package declares a fold for its kinds of entry, and an `Extension` for each `ExtensionPoint` that
it serves. `make generate` collects the declarations into the `Registry` with which the interfaces
open a space. It describes them without importing them, so a process loads only what its log needs.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence

from waggle.core.log.view.view import Fold, import_attribute


class ExtensionPoint[F]:
    """A place at which the core calls functions of the type `F` that other packages provide."""

    def __init__(self, name: str) -> None:
        self.name = name


class Extension[F]:
    """A package's declaration that `function` serves `point`."""

    def __init__(
        self, point: ExtensionPoint[F], function: F, *, folds: Sequence[Fold] = ()
    ) -> None:
        """With `folds`, the function is not even imported until one of them has had an entry."""
        self.point = point
        self.function = function
        self.folds = folds


class LazyExtension:
    """An extension that is imported only when it is needed."""

    def __init__(self, point: str, import_path: str, folds: str = "") -> None:
        """Describe an extension. `folds` has the names of its folds, separated by spaces."""
        self.point = point
        self.import_path = import_path
        self.folds = frozenset(folds.split())


class Registry:
    """All folds and extensions of an installation. Iterating over it yields the folds."""

    def __init__(self, folds: Sequence[Fold], extensions: Sequence[LazyExtension] = ()) -> None:
        self.folds = tuple(folds)
        self.extensions = tuple(extensions)

    def __iter__(self) -> Iterator[Fold]:
        return iter(self.folds)

    def load_extensions[F](
        self, point: ExtensionPoint[F], used_folds: Collection[str] = ()
    ) -> list[F]:
        """Return the functions for `point`, except those whose folds are not among `used_folds`."""
        functions = []
        for extension in self.extensions:
            is_needed = not extension.folds or not extension.folds.isdisjoint(used_folds)
            if extension.point == point.name and is_needed:
                functions.append(import_attribute(extension.import_path))
        return functions


EMPTY_REGISTRY = Registry(())
