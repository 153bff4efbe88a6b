"""What an ecosystem knows to be harmless in a step of CI. Anything else is named as not run."""

from __future__ import annotations

from msgspec import Struct


class CiPatterns(Struct, frozen=True, kw_only=True):
    """Regular expressions for one ecosystem's actions, commands and variables."""

    setup_actions: tuple[str, ...] = ()
    """The actions that only check out, cache, install or upload."""
    installs: tuple[str, ...] = ()
    """The starts of the commands that only install."""
    harmless_variables: tuple[str, ...] = ()
    spellings: tuple[tuple[str, str], ...] = ()
    """Replacements that remove the differences in how the same program is started."""
    harmless_options: tuple[tuple[str, str], ...] = ()
    """For some programs, the options that only change the output, stay offline or keep going."""
    launchers: tuple[str, ...] = ()
    """The starts of the commands that only run the program in their arguments."""
    goal_runners: tuple[str, ...] = ()
    """The test runners whose arguments can name other goals, such as a deployment."""
