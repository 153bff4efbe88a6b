"""Context managers that, as decorators, refuse a function whose body would run outside them."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from functools import partial, wraps
from types import TracebackType
from typing import cast

from waggle.base.errors import WaggleError


class GuardedBlock[T]:
    """A context manager that can also decorate a function, as those of `contextmanager` can."""

    def __init__(self, create_manager: Callable[[], AbstractContextManager[T]]) -> None:
        self._create_manager = create_manager
        self._manager = create_manager()

    def __enter__(self) -> T:
        return self._manager.__enter__()

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> bool | None:
        return self._manager.__exit__(kind, error, trace)

    def __call__[R, **P](self, function: Callable[P, R]) -> Callable[P, R]:
        """Return `function` wrapped in the block. Raise `usage` if it is async or a generator."""
        from waggle.core.ledger.deferred_calls import finish_call, is_async_function

        if is_async_function(function) or inspect.isgeneratorfunction(function):
            raise WaggleError(
                "usage",
                "nothing was run, because a lock or saga cannot decorate an async function or a "
                "generator. Its body would run only after the lock or saga had ended",
                "Put a `with` statement inside the function instead of decorating it.",
            )

        @wraps(function)
        def call_in_block(*args: P.args, **named: P.kwargs) -> R:
            with self._create_manager():
                return cast("R", finish_call(function(*args, **named)))

        return call_in_block


def guarded_block[**P, T](generator: Callable[P, Iterator[T]]) -> Callable[P, GuardedBlock[T]]:
    """Turn `generator` into a function that returns a `GuardedBlock`, like `contextmanager`."""
    create_manager = contextmanager(generator)

    @wraps(generator)
    def create_block(*args: P.args, **named: P.kwargs) -> GuardedBlock[T]:
        return GuardedBlock(partial(create_manager, *args, **named))

    return create_block
