"""Whether a command acts for the user, or under the name of an agent."""

from __future__ import annotations

from typing import TYPE_CHECKING

from waggle.core.log.journal.identity import get_user_name

if TYPE_CHECKING:
    from waggle.interfaces.commands.context import Context


def acts_as_user(context: Context) -> bool:
    """Return whether the caller is outside a race, and has taken no other name than the user's."""
    return not context.in_race and context.agent.name == get_user_name(context.environ)
