"""Asks a reviewer or judge for its final decision, if it has gone on after giving one.

A client lets its model speak again after a hook or a background task. Only the model knows whether
those words take its decision back.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Awaitable, Callable

from waggle.agents.runs.query import ClientAnswer
from waggle.isolation.clients.output.final_message import truncate_middle

QUOTED_CHARS_MAX = 8000
_REQUEST = """

---

You have answered this before, and then went on after your decision. This is what you wrote:

{messages}

Take all of that into account, and give your final decision in the form that is asked for above.
Only your last message counts, so if you have to write more, end that with your decision as well."""


async def ask_for_final_decision(
    ask: Callable[[str], Awaitable[ClientAnswer]], prompt: str, log_path: str
) -> ClientAnswer:
    """Return the answer that `ask` gets to `prompt`, asking once more if the agent has gone on.

    The second query quotes the first answer, so that chance cannot erase a doubt in it. `log_path`
    is where `ask` writes the agent's output.
    """
    answer = await ask(prompt)
    has_failed = answer.process_end.exit or answer.process_end.timed_out
    if has_failed or not answer.unsettled_text:
        return answer
    with contextlib.suppress(FileNotFoundError):  # its run's files were cleaned up meanwhile
        os.replace(log_path, f"{log_path.removesuffix('.log')}.first.log")
    lines = truncate_middle(answer.unsettled_text, QUOTED_CHARS_MAX).splitlines()
    quoted = "\n".join(f"> {line}" for line in lines)
    return await ask(prompt + _REQUEST.format(messages=quoted))
