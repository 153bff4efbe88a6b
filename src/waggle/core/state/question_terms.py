"""The terms on which a question is decided: its lead, its attempts, its check and its schema."""

from __future__ import annotations

import re
from collections.abc import Sequence

from msgspec.structs import replace

from waggle.base.errors import UsageError, WaggleError
from waggle.base.utils.clock import NAME_CHARS_MAX, SAMPLES_MAX
from waggle.base.utils.text import format_truncated_list
from waggle.core.state.task_entries import DEPENDS_MAX, INDEPENDENT_ATTEMPTS_MAX, TaskAdd, TaskTerms
from waggle.core.votes.answer_rule import Terms
from waggle.core.votes.question_records import COUNTER_NAME
from waggle.core.votes.record_fields import list_record_fields
from waggle.core.votes.votes import ANY_DEVICE

COUNTER_ELECTORATE = (f"{ANY_DEVICE}/{COUNTER_NAME}",)
VOTED_FIELDS_MAX = DEPENDS_MAX
"""The most names that a list in a task's entry can hold."""
FIELDS_SHOWN_MAX = 20
_ASK_HINT = "Add --answer to ask a question, or omit those options."
_AHEAD_RULE = re.compile(r"\s*ahead\(([0-9]{1,6})\)\s*")


def apply_terms(
    body: TaskAdd,
    *,
    lead: int | None = None,
    attempts: int | None = None,
    schema: str = "",
    check: str | None = None,
    explain: bool = False,
    vote_on: Sequence[str] = (),
) -> TaskAdd:
    """Return the new task `body` with these terms. Raise `usage` if they contradict each other.

    `schema` must come from `answer_schemas`, and `check` must be a portable command.
    """
    if not body.wants_answer and (explain or vote_on):
        raise _refuse(
            "--explain and --vote-on apply only to a question, and this task asks for a change",
            _ASK_HINT,
        )
    fields = tuple(sorted(set(vote_on)))
    if fields:
        require_record_fields(fields, schema)
    body = replace(body, wants_reasoning=explain, vote_on=fields)
    if not (lead or attempts or check or body.has_check_function):
        body = _apply_margin(body)
    return _apply_counting_terms(body, lead, attempts, schema, check)


def reserve_for_person(body: TaskAdd) -> TaskAdd:
    """Return the new question `body` as one that only an operator's approval decides.

    Versions before 0.35.0 ignore `needs_person`. They see a question whose attempts are used up,
    and whose answer needs a review.
    """
    return replace(
        body, needs_person=True, review=True, lead=1, attempts=0, electorate=COUNTER_ELECTORATE
    )


def _apply_margin(body: TaskAdd) -> TaskAdd:
    """Return `body` with a margin in place of the rule `ahead(K)`, if it is such a question.

    Unlike a lead, a margin starts no agent that the user has not asked for.
    """
    ahead = _AHEAD_RULE.fullmatch(body.rule or "")
    if not (body.wants_answer and ahead and int(ahead[1])) or body.electorate:
        return body
    return replace(body, rule=None, margin=int(ahead[1]))


def require_record_fields(fields: Sequence[str], schema: str) -> None:
    """Raise `usage` unless `schema` declares `fields`. All samples would agree on a missing one."""
    if not schema:
        raise _refuse(
            "--vote-on names the fields of an answer on which agents must agree, but the "
            "question has no schema that defines any fields",
            "Describe the answer's fields with --schema, or omit --vote-on.",
        )
    declared = list_record_fields(schema)
    if not declared:
        raise _refuse(
            "--vote-on names the fields of an answer on which agents must agree, but the schema "
            "has no fields at its top level",
            'Declare them in the schema\'s "properties", or omit --vote-on.',
        )
    for name in fields:
        if name not in declared:
            choices = format_truncated_list([*map(repr, declared)], FIELDS_SHOWN_MAX)
            raise _refuse(
                f"the schema has no top-level field {name!r} to vote on",
                "Give --vote-on once for each field on which agents must agree. The schema has "
                f"{choices}.",
            )
    if len(fields) > VOTED_FIELDS_MAX or max(map(len, fields)) > NAME_CHARS_MAX:
        raise _refuse(
            f"--vote-on takes at most {VOTED_FIELDS_MAX} fields, with names of at most "
            f"{NAME_CHARS_MAX} characters",
            "Name fewer or shorter fields, or omit --vote-on to have agents agree on all of them.",
        )


def _apply_counting_terms(
    body: TaskAdd, lead: int | None, attempts: int | None, schema: str, check: str | None
) -> TaskAdd:
    if not body.wants_answer and (lead or schema or check):
        raise _refuse(
            "--lead, --check and --schema apply only to a question, and this task asks for a "
            "change",
            _ASK_HINT,
        )
    if check is not None and not check.strip():
        raise _refuse("--check is empty", "Give a command that exits with 0 for a right answer.")
    ahead = _AHEAD_RULE.fullmatch(body.rule or "")
    if body.wants_answer and ahead and _can_count(body, int(ahead[1]), lead, attempts):
        lead = int(ahead[1])
        body = replace(body, rule=None)
    if check or body.has_check_function:
        lead = lead or 1
    body = replace(body, schema=schema, check=check)
    if lead:
        return _apply_lead(body, lead, attempts)
    if attempts and attempts > INDEPENDENT_ATTEMPTS_MAX:
        raise _refuse(
            f"--attempts must be at most {INDEPENDENT_ATTEMPTS_MAX} without --lead or --check",
            "Ask for fewer attempts.",
        )
    if (schema or body.margin) and not (body.rule or body.electorate):
        body = replace(body, electorate=COUNTER_ELECTORATE)
    return replace(body, attempts=attempts or 1)


def replace_terms(
    added: TaskAdd, *, wants_answer: bool, lead: int, attempts: int | None
) -> TaskAdd:
    """Return the task `added` as if it had been added with these terms, or raise `usage`.

    Its check, schema and named voters stay, so other terms are no way around them. The fold of
    tasks calls this, so raise that fold's version when these rules change.
    """
    if added.step or added.has_check_function:
        raise _refuse(
            "this question was asked by a Python program's call of `decide`, so only that call "
            "can change how it is decided",
            "Change the arguments of that call in the program.",
        )
    if not wants_answer and (added.check or added.schema):
        raise _refuse(
            "this question cannot be turned into a task for a change, because it has a check or "
            "a schema, which only an answer can meet",
            "Ask for the change in a new task, with `waggle task add TITLE`.",
        )
    body = replace(added, wants_answer=wants_answer, lead=0, electorate=list_named_voters(added))
    if wants_answer:
        body = replace(body, tests=(), results=(), work=(), closed=(), protect=())
    else:
        body = replace(body, wants_reasoning=False, margin=0)
    return _apply_counting_terms(body, lead or None, attempts, added.schema, added.check)


def apply_edited_terms(added: TaskAdd, terms: TaskTerms) -> TaskAdd:
    """Return the task `added` with the `terms` of an edit, or unchanged if they are not valid."""
    try:
        return replace_terms(
            added, wants_answer=terms.wants_answer, lead=terms.lead, attempts=terms.attempts
        )
    except WaggleError:  # no command writes such an edit
        return added


def select_kept_attempts(current: TaskTerms, lead: int) -> int | None:
    """Return the attempts that a task keeps if an edit gives it `lead`, or None for the default."""
    if lead == current.lead:
        return current.attempts
    if not lead:  # they were a limit on samples, and not a number of agents
        return None
    default = compute_default_attempts(current.lead) if current.lead else 1
    if current.attempts == default or current.attempts < lead:
        return None
    return current.attempts


def is_lowered(before: TaskTerms, after: TaskTerms) -> bool:
    """Return whether less agreement decides a task on the terms `after` than on those `before`."""
    if before.lead:  # its attempts are only a limit
        return after.lead < before.lead
    return not after.lead and after.attempts < before.attempts


def lacks_agents(body: TaskAdd) -> bool:
    """Return whether `body` asks for several agents but allows one. A lead can sample one agent."""
    return body.attempts > 1 and bool(body.assignee) and not body.lead


def _can_count(body: TaskAdd, margin: int, lead: int | None, attempts: int | None) -> bool:
    """Return whether `ahead(margin)` can mean a lead. Otherwise it ranks, as it always has."""
    is_reachable = 0 < margin <= (attempts or SAMPLES_MAX)
    return is_reachable and lead in {None, margin} and not body.electorate


def _apply_lead(body: TaskAdd, lead: int, attempts: int | None) -> TaskAdd:
    if body.rule or body.electorate:
        raise _refuse(
            "--lead and --check cannot be combined with --rule or --voter, because they choose "
            "the answer in a different way, by counting the agents' answers",
            "Omit either --lead and --check, or --rule and --voter. If you want the last word on "
            "the answer, add --review.",
        )
    attempts = attempts or compute_default_attempts(lead)
    require_reachable_lead(lead, attempts)
    return replace(body, lead=lead, margin=0, attempts=attempts, electorate=COUNTER_ELECTORATE)


def compute_default_attempts(lead: int) -> int:
    """Return the most samples for `lead`. An even contest takes its square on average."""
    return min(SAMPLES_MAX, max(4 * lead, lead * lead + 2 * lead))


def require_reachable_lead(lead: int, attempts: int) -> None:
    """Raise `usage` unless `attempts` is within the limit and is enough to reach `lead`."""
    if attempts > SAMPLES_MAX:
        raise _refuse(f"--attempts must be at most {SAMPLES_MAX}", "Ask for fewer attempts.")
    if not 0 < lead <= attempts:
        raise _refuse(
            f"a lead of {lead} is out of reach with --attempts {attempts}: each attempt casts one "
            f"vote, and the winning answer must be {lead} votes ahead",
            f"Choose a lead from 1 to {attempts}, or omit --attempts.",
        )


class TermsError(UsageError):
    """The terms of a question are invalid or contradict each other."""

    problem = ""
    """What is wrong with them, for a caller that words the consequence itself."""


def _refuse(problem: str, next_step: str) -> TermsError:
    error = TermsError("usage", f"{problem}. Nothing was done", next_step)
    error.problem = problem
    return error


def read_terms(body: TaskAdd) -> Terms:
    """Return the terms of the question `body`, which any version or program may have written."""
    has_check = bool(body.check) or body.has_check_function
    return Terms(
        lead=max(body.lead, int(has_check)),
        attempts=min(body.attempts, SAMPLES_MAX),
        has_check=has_check,
        margin=body.margin,
        needs_person=body.needs_person,
    )


def is_counted(body: TaskAdd) -> bool:
    """Return whether only a choice of the count completes `body`, and no older version's."""
    return body.electorate == COUNTER_ELECTORATE or bool(read_terms(body).lead)


def list_named_voters(body: TaskAdd) -> tuple[str, ...]:
    """Return the voters that the user has named for `body`."""
    if is_counted(body):
        return ()
    return body.electorate
