"""The space of a directory outside any repository, in which only tables work."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.git.table_dirs import get_personal_git_dir
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import LocalSpace
from waggle.interfaces.api.contexts import create_context
from waggle.interfaces.api.error_text import rewrite_errors_in_python_syntax
from waggle.interfaces.api.space import Space
from waggle.interfaces.commands.context import Context


class TableSpace(Space):
    """A space without a log, so that no effect reaches a ledger that other devices do not share."""

    def __init__(self, context: Context) -> None:
        self._directory = context.cwd
        repository = Repository(get_personal_git_dir(context.environ), context.cwd)
        super().__init__(repository, context.space_name, context.runtime)

    def _open_local_space(self, name: str) -> LocalSpace:  # noqa: ARG002 - it has none
        raise WaggleError(
            "no_repository",
            f"{self._directory} is not in a git repository, so only tables work there",
            "Create one with `git init`, and open it.",
        )

    @contextmanager
    def _open_context(
        self,
        by: str | Agent | None = None,
        key: str | None = None,
        *,
        reads: bool = True,  # noqa: ARG002 - each command opens its table itself
    ) -> Iterator[Context]:
        self._require_open()
        context = create_context(self._directory, self.name, by, key)
        with closing(context), rewrite_errors_in_python_syntax():
            yield context

    def _make_check_portable(self, check: str) -> str:
        with self._open_context() as context:
            context.may_use_personal_store = True
            return context.make_command_portable(check)
