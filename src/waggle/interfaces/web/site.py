"""The state that all requests share: the open space, the templates and the running actions."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from importlib.resources import files
from typing import TYPE_CHECKING, Any

import jinja2
from markupsafe import Markup, escape
from msgspec import Struct

from waggle.agents.tables.table_reader import read_last_run_ms
from waggle.base.errors import WaggleError
from waggle.base.utils.text import (
    end_sentence,
    escape_invisible,
    format_count,
    format_dollars,
    format_test_name,
    shorten_id,
    start_sentence,
    truncate_at_word,
)
from waggle.core.ledger.effect_doubts import list_doubts, reread_ledger
from waggle.core.log.format.device_labels import (
    format_device,
    label_agent,
    label_sentence,
    label_writer,
)
from waggle.core.state.prompts import remove_notes_separator
from waggle.core.state.task_stage import get_stage_tone
from waggle.core.votes import briefing_text, finding_text
from waggle.core.votes.ballot import read_ballot
from waggle.core.votes.doubts import count_ci_steps
from waggle.core.votes.evidence import format_test_summary
from waggle.core.votes.skipped_tests import describe_skipped_tests
from waggle.core.votes.warning_list import list_page_warnings
from waggle.interfaces import system
from waggle.interfaces.api.space import Space
from waggle.interfaces.commands.attention.reader import Attention, read_attention
from waggle.interfaces.commands.attention.text import describe_next_actor
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.local_time import format_time, localize_time
from waggle.interfaces.commands.named_output import use_current_names
from waggle.interfaces.commands.output import verdict_text
from waggle.interfaces.commands.output.answer_text import format_untrusted_devices
from waggle.interfaces.commands.results.try_candidates import BROWSER_WARNING, find_try_settings
from waggle.interfaces.commands.states.forge_links import list_state_labels, read_forge_links
from waggle.interfaces.commands.table_lookup import find_table_stores, is_in_personal_store
from waggle.interfaces.web import item_forms, question_view, shown
from waggle.interfaces.web.answered_requests import AnsweredRequest, list_answered_requests
from waggle.interfaces.web.forms import (
    ActionRunner,
    FormAction,
    find_refused_answer,
    needs_passphrase,
)
from waggle.interfaces.web.header_state import read_header_state
from waggle.interfaces.web.inbox import describe_skips
from waggle.interfaces.web.race_headline import fails_other_tests
from waggle.isolation.sandbox.network.denials import describe_denied_hosts
from waggle.workqueue.attention.inbox_rule import is_settled_denial
from waggle.workqueue.scheduling import status_cache

if TYPE_CHECKING:
    from waggle.agents.records.agent_questions import AgentQuestion
    from waggle.base.actions import UserAction
    from waggle.core.log.format.chain import Head
    from waggle.workqueue.attention.items import AttentionItem

LEDGER_POLL_MS = 60_000
"""How often the ledger is polled."""
WEB_DIR = str(files("waggle.interfaces.web"))


class PageRequest(Struct, frozen=True, kw_only=True):
    """The path and query parameters of a request, and the items that need attention."""

    path: Mapping[str, str]
    query: Mapping[str, str]
    attention: Attention
    is_public: bool = False
    """Whether it has come through the public origin."""

    def get_query_param(self, name: str) -> str:
        """Return a query parameter, or "" if it is absent."""
        return self.query.get(name, "")

    def get_query_int(self, name: str, default: int, maximum: int) -> int:
        """Return a non-negative query parameter capped at `maximum`, or `default` if invalid."""
        text = self.get_query_param(name)
        return min(int(text), maximum) if text.isdecimal() and text.isascii() else default


class PageView(Struct, frozen=True, kw_only=True):
    """A template and the values to render it with."""

    template: str
    title: str
    values: Mapping[str, Any]
    nav: str = ""
    """The navigation item to highlight."""
    status: int = 200
    live: str = ""
    """The query string for the page's live updates; see live_updates.py."""


class Site:
    """The web UI's state for one space of a repository."""

    def __init__(self, context: Context, secret: str) -> None:
        self._context = context
        self.secret = secret
        self.root = f"/{secret}"
        self.space = Space(context.repository, context.space_name, context.runtime)
        self.actions = ActionRunner(self.open_context)
        self.is_stopping: Callable[[], bool] = lambda: False
        self._is_personal = is_in_personal_store(context)
        self.name = "waggle" if self._is_personal else context.repository.name
        self._attention_cache: tuple[object, Attention] | None = None
        self._lock = threading.Lock()
        self._ledger_polled_ms = 0
        # Imported macros see only globals, so each origin needs an environment of its own.
        self._templates = self._create_templates(is_public=False)
        self._public_templates = self._create_templates(is_public=True)

    def _create_templates(self, *, is_public: bool) -> jinja2.Environment:
        templates = jinja2.Environment(
            loader=jinja2.FileSystemLoader(os.path.join(WEB_DIR, "templates")),
            autoescape=True,
            undefined=jinja2.StrictUndefined,
            finalize=_reveal_invisible_characters,
            trim_blocks=True,
            lstrip_blocks=True,
        )
        templates.filters.update(
            short=shorten_id,
            start_sentence=start_sentence,
            end_sentence=end_sentence,
            dollars=format_dollars,
            local_time=format_time,
            localize_time=localize_time,
            device=format_device,
            with_device_name=label_agent,
            with_device_names=label_sentence,
            writer_name=self._format_writer_name,
            truncate_at_word=truncate_at_word,
            remove_notes_separator=remove_notes_separator,
            verbatim=_keep_verbatim,
            riskiest_first=briefing_text.sort_riskiest_first,
        )
        templates.globals.update(
            root="" if is_public else self.root,
            is_public=is_public,
            project=self.name,
            is_personal=self._is_personal,
            fresh_key=self._generate_idempotency_key,
            digest_landing=shown.digest_landing,
            digest_item=shown.digest_item,
            list_later_questions=self._list_later_questions,
            list_answered_requests=self._list_answered_requests,
            find_question=self._find_question,
            find_refused_answer=find_refused_answer,
            list_item_forms=item_forms.list_forms,
            list_item_instructions=item_forms.list_instructions,
            bind_action=self._bind_action,
            read_table_run_ms=self._read_table_run_ms,
        )
        templates.globals.update(
            verdict_label=verdict_text.format_label,
            verdict_reason=verdict_text.format_reason,
            verdict_caveat=verdict_text.format_unverified_warning,
            test_name=format_test_name,
            verdict_evidence=verdict_text.format_evidence,
            list_page_warnings=list_page_warnings,
            verdict_key=verdict_text.get_label_key,
            describe_next_actor=describe_next_actor,
            pull_request_labels=list_state_labels,
            describe_denied_hosts=describe_denied_hosts,
            browser_warning=BROWSER_WARNING,
            needs_passphrase=lambda: is_public or needs_passphrase(self._context.environ),
            format_agreement=finding_text.format_agreement,
            format_failure=finding_text.format_failure,
            group_failures_by_candidate=finding_text.group_failures_by_candidate,
            format_untrusted_devices=format_untrusted_devices,
            get_stage_tone=get_stage_tone,
            list_follow_ups=briefing_text.list_follow_ups,
            get_lead=briefing_text.get_lead,
            list_choices=finding_text.list_choices,
            format_count=format_count,
            count_ci_steps=count_ci_steps,
            describe_skipped_tests=describe_skipped_tests,
            format_test_summary=format_test_summary,
            fails_other_tests=self._fails_other_tests,
        )
        return templates

    def close(self) -> None:
        """Stop the running actions and close the space."""
        self.actions.close()
        self.space.close()

    def _format_writer_name(self, writer: str) -> str:
        return label_writer(writer, self.replica)

    def _fails_other_tests(self, task: str, candidate: str) -> bool:
        """Look it up in the log, because a finding lists no failures once a person has decided."""
        with self.space.stored() as local_space:
            ballot = read_ballot(local_space.read_snapshot(), task, with_track_records=False)
        return any(item.id == candidate and fails_other_tests(item) for item in ballot.candidates)

    def _list_later_questions(self, item: AttentionItem) -> list[AgentQuestion]:
        with self.space.stored() as local_space:
            return shown.list_later_questions(local_space, item)

    def _list_answered_requests(self, candidate: str) -> list[AnsweredRequest]:
        with self.space.stored() as local_space:
            return list_answered_requests(local_space, candidate)

    def _find_question(self, task: str | None) -> question_view.QuestionView | None:
        with self.space.stored() as local_space:
            return question_view.find_question(local_space, task)

    def _bind_action(self, item: AttentionItem, action: UserAction) -> dict[str, str]:
        with self.space.stored() as local_space:
            return item_forms.build_binding(local_space, item, action)

    def _read_table_run_ms(self, name: str) -> int:
        store_dir = find_table_stores(self._context).get(name)
        return read_last_run_ms(store_dir) if store_dir else 0

    def hide_secret(self, text: str) -> str:
        """Return `text` without the local secret, which a task or a transcript may quote."""
        return text.replace(self.secret, "SECRET")

    def _generate_idempotency_key(self) -> str:
        """Return a new idempotency key, so that a form that is submitted twice runs once."""
        return self._context.runtime.entropy(12).hex()

    @property
    def replica(self) -> str:
        """The id of this device."""
        with self.space.stored() as local_space:
            return local_space.replica

    @contextmanager
    def open_context(self, key: str | None = None) -> Iterator[Context]:
        """Yield a command context for this thread."""
        context = Context(
            cwd=self._context.cwd,
            environ=self._context.environ,
            runtime=self._context.runtime,
            space=self.space.name,
            key=key,
        )
        context.may_choose_remote = False
        context.may_use_personal_store = self._context.may_use_personal_store
        with self.space._borrow_local_space() as local_space:  # noqa: SLF001 - keeps the CLI's hints
            context.use_already_open_space(local_space)
            with use_current_names(context):
                yield context

    def get_attention(self, context: Context) -> Attention:
        """Return what needs the operator's attention, cached until a change or for 5 seconds."""
        context.space.refresh_view()
        status_version = status_cache.read_change_token(context.space.store_dir)
        cache_key = (
            dict(context.space.view.get_accepted_heads()),
            status_version,
            list_doubts(context.space),
            system.now_ms() // 5000,
        )
        with self._lock:
            if system.now_ms() > self._ledger_polled_ms + LEDGER_POLL_MS:
                self._ledger_polled_ms = system.now_ms()
                threading.Thread(target=self._reread_ledger, daemon=True).start()
            if self._attention_cache is None or self._attention_cache[0] != cache_key:
                self._attention_cache = cache_key, read_attention(context)
            return self._attention_cache[1]

    def _reread_ledger(self) -> None:
        """Look for effects in doubt. This runs in a thread, as the ledger may be remote."""
        with self.open_context() as context:
            reread_ledger(context.space)

    def render_page(
        self,
        context: Context,
        view: PageView,
        actions: Sequence[FormAction] = (),
        *,
        is_public: bool = False,
    ) -> str:
        """Render `view` as HTML for one of the origins, with the status of `actions` above it."""
        attention = self.get_attention(context)
        values = {
            "title": view.title,
            "nav": view.nav,
            "needed": len(attention.inbox_items),
            "denied_items": [item for item in attention.items if is_settled_denial(item)],
            "describe_skips": lambda item: describe_skips(item, attention.items),
            "mark": count_accepted_entries(context.space.view.get_accepted_heads()),
            "actions": [action for action in actions if action.name != "try"],
            "trials": [action for action in actions if action.name == "try"],
            # An application that `try` starts can be opened only on this machine.
            "can_try": lambda: not is_public and _has_try_table(context),
            "live": view.live,
            "header_state": read_header_state(context, attention),
            "forge_links": read_forge_links(context.space),
            **view.values,
        }
        if is_public:
            template = self._public_templates.get_template(view.template)
            return self.hide_secret(template.render(values))
        return self._templates.get_template(view.template).render(values)


def _has_try_table(context: Context) -> bool:
    try:
        return find_try_settings(context) is not None
    except WaggleError:  # an invalid file must not keep the user from reviewing
        return False


def count_accepted_entries(heads: Mapping[str, Head]) -> int:
    """Return the number of accepted entries. A page rendered at a lower count is stale."""
    return sum(head.seq for head in heads.values())


def _keep_verbatim(value: object) -> Markup:
    """Prepare a value that a form sends back. Escapes of invisible characters would be stored."""
    return escape("" if value is None else value)


def _reveal_invisible_characters(value: object) -> object:
    """Prepare a value for output, making the invisible characters in untrusted text visible."""
    if value is None:
        return ""
    if isinstance(value, str) and not isinstance(value, Markup):
        return escape_invisible(value)
    return value
