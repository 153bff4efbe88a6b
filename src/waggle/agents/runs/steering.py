"""Redirect a running agent: notice messages, stops and edits of its task, and tell it about them.

The log says which messages a run has received, and a file holds the text that it saw last. Both are
written once the client has started, so a kill can repeat a message but never lose it. A possible
repeat is marked as such.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from typing import Literal

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from waggle.agents.records import steering
from waggle.agents.records.runs import Run
from waggle.agents.runs import answer_budget, task_text
from waggle.agents.runs.prompt_parts import fence_as_data
from waggle.agents.runs.sessions import EarlierWork, get_session_dir
from waggle.base.errors import WaggleError
from waggle.base.utils.files import read_cache_file, write_private_file
from waggle.base.utils.waiting import wait_at_most
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state import prompts
from waggle.core.state.tasks import Task, find_task
from waggle.core.winners.chosen_answers import hash_task_text, list_current_hashes
from waggle.isolation.clients.output.final_message import truncate_middle

POLL_INTERVAL_S = 0.3
"""How often a running attempt looks at the log."""
CLIENT_START_S = 10.0
"""After this long, a client that has printed no event is assumed to have stored its prompt."""
_SEEN_SUFFIX = ".task.json"
_OFFERED_SUFFIX = ".offered.json"
_EDITED = "The task was edited while you worked. It now says:\n\n{}"
_WITHDRAWN = """\
Your files may contain work for an earlier text of the task, which no longer applies. Change or
remove whatever does not fit the current one. The earlier text was:

{}"""
_MESSAGE = "Message from the user, which takes precedence over the task:\n\n{}"
_REPEATED = "You may have got this before an interruption. If so, do not act on it twice.\n"
_CONTINUE = "Continue from the files as they are now, and finish the task."


class TaskText(Struct, frozen=True):
    """A task's text as an agent gets it."""

    digest: str
    text: str
    messages: tuple[str, ...] = ()
    """The ids of the messages that came with it."""


class RunBriefing(Struct, frozen=True, kw_only=True):
    """What to tell an agent when its client starts."""

    prompt: str
    """Everything that a new conversation needs."""
    task_prompt: str
    """The same without the messages, for a conversation that is resumed without news."""
    news: str
    """What a resumed conversation has not been told, or ""."""
    summary: list[str]
    """The news for the transcript, one item to a line."""
    text: TaskText
    message_ids: tuple[str, ...]
    """The messages that need a receipt."""
    attachments: tuple[str, ...] = ()
    """The files with the long answers that the task's text names."""


def is_run_stopped(space: LocalSpace, run: Run) -> bool:
    """Return whether a person has asked `run`, which is on this device, to stop."""
    view = space.read_snapshot()
    return steering.is_run_stopped(view, run, space.replica)


def _describe_withdrawn_text(earlier: str, current: str) -> str:
    """Quote the `earlier` text of a task, as far as the `current` one leaves room for it."""
    # Both may hold answers, and they go into the same prompt.
    room = max(answer_budget.ANSWERS_CHARS_MAX - len(current), answer_budget.EXCERPT_CHARS_MAX)
    return _WITHDRAWN.format(fence_as_data(truncate_middle(earlier, room)))


class Steering:
    """Tracks what the agent of one run has been told."""

    def __init__(
        self, space: LocalSpace, task: Task, run: Run, by: Agent, earlier: EarlierWork | None
    ) -> None:
        self._space = space
        self._run = run
        self._by = by
        self._path = get_session_dir(space, task.id, run) + _SEEN_SUFFIX
        self._planned_task = task
        self._planned = self._load_text(task)
        """The text in the prompt that the caller built."""
        self._seen = read_cache_file(self._path, TaskText)
        if self._seen is None and earlier and earlier.session_dir:
            self._seen = read_cache_file(earlier.session_dir + _SEEN_SUFFIX, TaskText)

    @property
    def text_hash(self) -> str:
        """The hash of the text that the agent saw last."""
        return (self._seen or self._planned).digest

    def has_news(self) -> bool:
        """Return whether a message waits for the agent, or its task was edited."""
        has_message = any(is_pending for _, is_pending in self._list_messages())
        return has_message or self._is_edited(self._load_trusted_task())

    def build_briefing(self, planned_prompt: str) -> RunBriefing:
        """Bring `planned_prompt` up to date with the task's text and messages."""
        task, messages = self._load_trusted_task(), self._list_messages()
        current = self._load_text(task) if task else self._seen or self._planned
        parts = [planned_prompt.replace(self._planned.text, current.text, 1)]
        if current.text not in parts[0]:  # it changed while the caller built the prompt
            parts.append(_EDITED.format(current.text))
        news, summary = [], []
        if self._seen and self._is_edited(task):
            withdrawn = _describe_withdrawn_text(self._seen.text, current.text)
            parts.append(withdrawn)
            news += [_EDITED.format(current.text), withdrawn]
            summary.append("the task was edited, so the agent continues with its new text")
        parts += [_MESSAGE.format(message.text) for message, _ in messages]
        pending = [message for message, is_pending in messages if is_pending]
        # A conversation that another run began may also lack what only its rivals were told.
        unseen = pending
        if self._seen:
            unseen = [message for message, _ in messages if message.id not in self._seen.messages]
        offered = read_cache_file(self._path + _OFFERED_SUFFIX, TaskText)
        repeats = offered.messages if offered else ()
        news += [
            (_REPEATED if message.id in repeats else "") + _MESSAGE.format(message.text)
            for message in unseen
        ]
        summary += [
            f"{'repeating' if item.id in repeats else 'continuing with'} the message: "
            + " ".join(item.text.split())
            for item in unseen
        ]
        if self._seen and len(parts) > 1:
            parts.append(_CONTINUE)
        return RunBriefing(
            prompt="\n\n".join(parts),
            task_prompt=parts[0],
            news="\n\n".join([*news, _CONTINUE]) if news else "",
            summary=summary,
            text=replace(current, messages=tuple(message.id for message, _ in messages)),
            message_ids=tuple(message.id for message in pending)[: steering.RECEIPT_MESSAGES_MAX],
            attachments=task_text.list_answer_files(self._space, task or self._planned_task),
        )

    async def wait_for_action(
        self, briefing: RunBriefing, exited: asyncio.Event, has_prompt: Callable[[], bool]
    ) -> Literal["stop", "redirect"] | None:
        """Watch the log while a client runs with `briefing`; return None once it has `exited`.

        `has_prompt` returns whether the client has stored its prompt. An interruption before that
        would lose it.
        """
        clock, is_delivered = asyncio.get_running_loop().time, False
        deadline = clock() + CLIENT_START_S
        while True:
            with contextlib.suppress(WaggleError, OSError):  # on a full disk, try again later
                if not is_delivered and (has_prompt() or clock() > deadline):
                    self.record_delivery(briefing)
                    is_delivered = True
                if is_run_stopped(self._space, self._run):
                    return "stop"
                if is_delivered and self.has_news():
                    return "redirect"
            if await wait_at_most(exited.wait(), POLL_INTERVAL_S):
                return None

    def record_offer(self, briefing: RunBriefing, log_path: str) -> None:
        """Record that the client is about to get `briefing`, and add the news to its log."""
        with open(log_path, "a", encoding="utf-8", errors="replace") as file:
            file.writelines(f"\nwaggle: {line}\n" for line in briefing.summary)
        offered = msgspec.json.encode(briefing.text).decode()
        write_private_file(self._path + _OFFERED_SUFFIX, offered)

    def record_delivery(self, briefing: RunBriefing) -> None:
        """Record that the client has started with `briefing`."""
        write_private_file(self._path, msgspec.json.encode(briefing.text).decode())
        self._seen = briefing.text
        pending = (message.id for message, is_pending in self._list_messages() if is_pending)
        if ids := tuple(item for item in pending if item in briefing.message_ids):
            body = steering.MessageReceipt(task=self._run.task, slot=self._run.slot, messages=ids)
            self._space.append(Draft(body=body), self._by)

    def _load_trusted_task(self) -> Task | None:
        """Return the task, or None if its text comes from a device that may not instruct agents."""
        task = find_task(self._space.refresh_view(), self._run.task)
        return None if prompts.find_untrusted_editor(self._space, task.id) else task

    def _is_edited(self, task: Task | None) -> bool:
        return bool(task and self.text_hash not in list_current_hashes(self._space, task))

    def _load_text(self, task: Task) -> TaskText:
        # The hash comes first, so that a concurrent edit makes the result out of date.
        digest = hash_task_text(self._space, task)
        return TaskText(digest, task_text.load_prompt_with_answers(self._space, task))

    def _list_messages(self) -> list[tuple[steering.StoredMessage, bool]]:
        view = self._space.read_snapshot()
        replica = self._space.replica
        return steering.list_messages(view, self._run, replica)
