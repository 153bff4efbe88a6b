"""What users were shown and did, and the promises that follow from it.

The oracle never works out a winner. Each promise has a name, which is passed to `Oracle.require`.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field

from waggle import DecidedStep, NotFoundError, Space
from waggle.core.state.prompts import is_prompt_missing
from waggle.core.state.tasks import find_task

from .acts import (
    RULINGS,
    SIGNED,
    WORK,
    Act,
    Mark,
    find_approved_value,
    find_unanswered_approval,
    has_standing_no,
    has_unanswered_rejection,
    is_paused,
    is_rejected,
    is_still_overruled,
)
from .programs import passes_tests
from .trust import list_passed_on_operators, list_trusted, list_trusted_operators

FINISHED = frozenset({"accepted", "landed", "answered", "done", "dropped", "removed"})
FORGED_TEXT = "9"
"""No agent on a user's device gives this answer."""
PROMPT_END = "That is all."
PADDING = "word word "
LONG_PADDING = PADDING * 6000
"""Makes a prompt too long for an entry, so that it is attached as a file."""


@dataclass
class Memory:
    """What the user of one clone has seen. It is backed up and restored with the clone."""

    shown: dict[str, tuple[str | None, object]] = field(default_factory=dict)
    """The last value of each subject, and the circumstances then."""
    tasks: dict[str, str] = field(default_factory=dict)
    """The subject of each task that the user can refer to."""
    held: dict[int, dict[str, DecidedStep]] = field(default_factory=dict)
    """The steps of each invoice that the program has decided and may pay, by subject."""
    accepted: dict[str, int] = field(default_factory=dict)
    losses: int = 0
    """How often a distrust decision has taken entries away."""


def read_accepted(space: Space) -> dict[str, int]:
    """Return `status().admitted`, which is needed too often to build a whole status for it."""
    with space.stored() as local:
        return local.count_accepted_and_unaccepted()[0]


def read_shown_tasks(space: Space) -> dict[str, tuple]:
    """Return the stage, the title and the outcome that `space` shows of each task, by id."""
    shown = {}
    for task in space.task.list(all=True).tasks:
        outcome = read_answer(space, task.id)[0] if task.answer else task.state
        shown[task.id] = "unknown" if task.unknown else task.stage, task.title, outcome
    return shown


def read_answer(space: Space, task: str) -> tuple[str | None, str]:
    """Return the chosen answer of the question `task`, and any report of a conflict."""
    with suppress(NotFoundError):
        answers = space.choose(task).answers
        if answers and answers.chosen:
            return answers.chosen.conclusion, answers.conflict or " ".join(answers.overruled)
    return None, ""


def find_task_of_candidate(space: Space, candidate: str) -> str | None:
    with suppress(NotFoundError):
        return space.show(candidate).task
    return None


def has_task(space: Space, task: str) -> bool:
    with suppress(NotFoundError):
        return bool(space.task.show(task))
    return False


def _lacks_prompt(space: Space, task: str) -> bool:
    with suppress(NotFoundError), space.stored() as local:
        return is_prompt_missing(local, find_task(local.refresh_view(), task))
    return False


class Oracle:
    """Remembers a history as its users saw it, and records the promises that it breaks."""

    def __init__(self, log: Callable[[str], None]) -> None:
        self.replicas: dict[str, list[str]] = {}
        """Every identity that each user's device has had."""
        self.broken: dict[str, str] = {}
        self.situations = Counter[str]()
        self.memories = defaultdict[str, Memory](Memory)
        self.kinds: dict[str, str] = {}
        """For each task: `question`, `step`, `change`, `goal` or `effect`."""
        self.parents: dict[str, str | None] = {}
        self.titles: dict[str, str] = {}
        """The title of each change, which says what it writes."""
        self.subjects: dict[str, str] = {}
        """The subject that each effect's task depends on."""
        self.invoice_steps: dict[str, tuple[int, int]] = {}
        """The invoice and the position of each step that belongs to one, by subject."""
        self.step_tasks = defaultdict[str, set[str]](set)
        """The tasks that any user was shown for each step."""
        self.tried_keys = defaultdict[int, dict[str, bool]](dict)
        """The keys under which each invoice was to be paid, and whether they name a saga."""
        self.acts: list[Act] = []
        self.marks: list[Mark] = []
        self.decided = defaultdict[str, list[Mark]](list)
        """Where each step was decided."""
        self.runs = defaultdict[str, list[tuple[Mark, int]]](list)
        """Each run of an effect: what its device logged before it, and `rollbacks` by then."""
        self.amounts = defaultdict[str, set[int]](set)
        """The arguments with which each payment has run."""
        self.sent = defaultdict[str, list[tuple[str, Mark]]](list)
        """The values of each subject that effects have sent."""
        self.facts: dict[str, Mark] = {}
        """The values that were written for one fact, each without reading any other."""
        self.unknown_entries: list[Mark] = []
        self.rollbacks = 0
        self.needs_approval = False
        self.has_trust_changed = False
        self.hub: str | None = None
        """The one device that was connected with the others, if not each was with each."""
        self.doubted_users: set[str] = set()
        """Those whose signature may have stopped counting for what they decided earlier."""
        self._answers_at_start = defaultdict[str, dict[str, str | None]](dict)
        self._expects_fetch = False
        self._log = log

    def require(self, promise: str, holds: object, text: str) -> None:
        if not holds and promise not in self.broken:
            self.broken[promise] = text
            self._log(f"    BROKEN {promise}: {text}")

    def count(self, situation: str) -> None:
        self.situations[situation] += 1

    # --- who knows what --------------------------------------------------------------------------

    def mark(self, user: str, space: Space) -> Mark:
        """Return the present end of the log of `user`."""
        with space.stored() as local:
            place = (local.replica, local.journal.get_head(local.name)[0])
        self.marks.append(Mark(user, [place]))
        return self.marks[-1]

    def knows(self, space: Space, mark: Mark) -> bool:
        accepted = read_accepted(space)
        return any(accepted.get(replica, 0) >= seq for replica, seq in mark.places)

    def follow_copies(self, user: str, space: Space, former: str, had: int) -> None:
        """Note that a restored clone has appended again what only its journal `had`."""
        # Only the mark makes the clone take its new identity, and so shortens the former log.
        copy = self.mark(user, space).places[0]
        kept = read_accepted(space).get(former, 0)
        for mark in self.marks:
            if any(replica == former and kept < seq <= had for replica, seq in mark.places):
                mark.places.append(copy)

    def record_act(self, user, space, kind, subject, **details) -> None:
        seen = [act for act in self.acts if act.subject == subject and self.knows(space, act.mark)]
        self.acts.append(Act(kind, subject, self.mark(user, space), seen=seen, **details))

    def record_push(self, user: str) -> None:
        """Note that the remote has all that `user` has written."""
        if not self.has_trust_changed:  # otherwise a clone may have lost it, or refuse it
            for mark in self.marks:
                mark.is_pushed = mark.is_pushed or mark.user == user

    def record_rollback(self) -> None:
        self.rollbacks += 1
        for mark in self.marks:
            mark.is_pushed = False

    @contextmanager
    def expect_fetch(self, *, is_expected: bool = True) -> Iterator[None]:
        """Within the block, hold a device to what the remote has, even if it has not fetched it."""
        self._expects_fetch = is_expected
        try:
            yield
        finally:
            self._expects_fetch = False

    def _has_act(self, space: Space, act: Act) -> bool:
        return (self._expects_fetch and act.mark.is_pushed) or self.knows(space, act.mark)

    def record_step_task(self, user: str, subject: str, task: str) -> None:
        self.kinds[task] = "step"
        self.step_tasks[subject].add(task)
        self.memories[user].tasks[task] = subject

    def list_shown_rejections(self, space: Space) -> dict[str, str]:
        """Return the task of each rejection in `space`, by the rejected candidate or task."""
        undone = {(act.subject, act.value) for act in self.acts if act.kind == "approve"}
        tasks = {}
        for act in self.acts:
            is_rejection = act.kind == "reject" and (act.subject, act.value) not in undone
            if is_rejection and self._is_bound_by(space, act):
                tasks[act.candidate] = find_task_of_candidate(space, act.candidate)
        for act in self._list_rulings_for_none(space):
            tasks[act.task] = act.task
        return {rejected: task for rejected, task in tasks.items() if task}

    def _list_rulings_for_none(self, space: Space) -> list[Act]:
        """Return the rejections of all of a task's answers that must apply in `space`."""
        # The documented limits: an approval replaces such a ruling, and it ends with its task.
        approved = {act.subject for act in self.acts if act.kind == "approve"}
        acts = [act for act in self.acts if act.kind == "reject_all"]
        acts = [act for act in acts if act.subject not in approved]
        return [act for act in acts if self._is_bound_by(space, act) and has_task(space, act.task)]

    def _is_bound_by(self, space: Space, act: Act) -> bool:
        """Return whether `space` has the entry of `act`, and trusts the person who did it."""
        if act.mark.user in self.doubted_users or not self._has_act(space, act):
            return False
        return self._is_heard(space, act)

    def list_ignored_acts(self, space: Space) -> frozenset[Act]:
        """Return the signed acts that need not count in `space`, because of who did them."""
        signed = (act for act in self.acts if act.kind in SIGNED and self.knows(space, act.mark))
        return frozenset(act for act in signed if not self._is_heard(space, act))

    def _is_heard(self, space: Space, act: Act) -> bool:
        """Return whether the person who did `act` is an operator in `space`, for such an act."""
        if not (self.has_trust_changed or self.hub):
            return True
        with space.stored() as local:
            own = local.replica
        replicas = self.replicas[act.mark.user]
        if own in replicas:
            return True
        # An operator who is only passed on can rule on answers, and do nothing else.
        if not self.has_trust_changed:
            is_direct = act.mark.user == self.hub or own in self.replicas[self.hub]
            return is_direct or self._is_answer_ruling(act)
        operators = list_trusted_operators(space)
        if self._is_answer_ruling(act):
            operators |= list_passed_on_operators(space)
        return not (list_trusted(space) & operators).isdisjoint(replicas)

    def _is_answer_ruling(self, act: Act) -> bool:
        return act.kind in RULINGS and self.kinds[act.task] != "change"

    def find_cut_off_end(self, space: Space) -> int | None:
        """Return how many entries this device has written, if it will accept no more of them."""
        if self.has_trust_changed:
            own = next(member for member in space.members().members if member.own)
            if own.decree and not own.decree.trusted and own.decree.last <= own.entries:
                return own.entries
        return None

    def read_circumstances(self, user: str, space: Space, subject: str) -> object:
        """Return all that entitles waggle to change its mind about `subject` without a report."""
        about = [act for act in self.acts if act.subject in {subject, "*"}]
        acts = [id(act) for act in about if self.knows(space, act.mark)]
        trust = None
        if self.has_trust_changed:
            losses = self._count_losses(user, space)
            trust = (list_trusted(space), list_trusted_operators(space), losses)
        premise = None
        if parent := self.parents.get(subject):
            parent_subject = self.memories[user].tasks.get(parent, parent)
            earlier = self.read_circumstances(user, space, parent_subject)
            premise = (read_answer(space, parent)[0], earlier)
        return acts, trust, premise

    def _count_losses(self, user: str, space: Space) -> int:
        memory = self.memories[user]
        accepted = read_accepted(space)
        if any(accepted.get(replica, 0) < seq for replica, seq in memory.accepted.items()):
            memory.losses += 1
        memory.accepted = accepted
        return memory.losses

    # --- values ----------------------------------------------------------------------------------

    def observe(self, user: str, space: Space, subject: str, value: str | None, report: str):
        """Check the `value` that `user` is shown for `subject`, which is None if it is open."""
        kind = self.kinds.get(subject, "step")
        now = self.read_circumstances(user, space, subject)
        shown = self.memories[user].shown
        old, then = shown.get(subject, (None, now))
        shown[subject] = (value, now)
        if old not in {None, value}:
            self.count(f"a {kind} changes")
            text = f"{user}: {subject[:24]} was {old}, and is silently {value}"
            self.require(f"stable-{kind}", then != now or report, text)
        self.require("authentic", value != FORGED_TEXT, f"{user}: {subject[:24]} is forged")
        # The documented limit: nothing is known of a question whose long prompt has not arrived.
        if value is None and kind == "question" and _lacks_prompt(space, subject):
            return
        reason = self._explain_overruled(space, subject, value)
        self.require(f"overruled-{kind}", not reason, f"{user}: {reason}")

    def check_chosen_answer(self, user: str, space: Space, task: str) -> None:
        """Check that no ruling for none has covered the answer that is chosen for `task`."""
        ruled_out = {act.candidate for act in self._list_rulings_for_none(space)}
        if ruled_out and has_task(space, task):
            chosen = space.show(task).answers.chosen
            is_fine = chosen is None or chosen.candidate not in ruled_out
            self.require("ruled-out", is_fine, f"{user}: {task[:8]} has such an answer")

    def check_rulings(self, user: str, space: Space) -> None:
        """Check that every rejection and correction which binds `user` counts there."""
        ruled = {(act.subject, act.task) for act in self.acts if self._is_answer_ruling(act)}
        for subject, task in sorted(ruled):
            value, _ = read_answer(space, task)
            if value is not None:  # a task has none once it is replaced
                self.count("a ruling is checked after a sync")
                reason = self._explain_overruled(space, subject, value)
                self.require("ruling-counts", not reason, f"{user}: {reason}")
            self.check_chosen_answer(user, space, task)

    def check_approvals_of(self, user: str, subject: str, candidate: str) -> None:
        """Check that whoever approved the answer `candidate` was shown `subject`."""
        for act in self.acts:
            if (act.kind, act.candidate) == ("approve", candidate):
                text = f"{user}: {subject} has the approval of {act.subject}"
                self.require("own-approval", act.subject == subject, text)

    def _explain_overruled(self, space: Space, subject: str, value: str | None) -> str:
        """Return how a person has ruled out that `subject` has `value` in `space`, or ""."""
        acts = [act for act in self.acts if act.subject == subject]
        binding = [
            act
            for act in acts
            if act.kind in RULINGS and self._is_bound_by(space, act) and self._applies(space, act)
        ]
        if value is not None and is_rejected(value, binding, acts):
            return f"{subject[:48]} is {value}, which was rejected"
        # An approval also ends when the answers before its question change.
        approved = None if self.parents.get(subject) else find_approved_value(binding, acts)
        if approved not in {None, value}:
            return f"{subject[:48]} is {value}, but {approved} was approved"
        return ""

    def _applies(self, space: Space, ruling: Act) -> bool:
        """Return whether `space` has what `ruling` is about."""
        if not self.has_trust_changed:
            return True
        # The documented limits: a step of an untrusted device is asked again, and a ruling ends
        # with the log that held its answer or task.
        if ruling.kind == "approve" and not self._trusts_everyone(space):
            return False
        return bool(find_task_of_candidate(space, ruling.candidate))

    def _trusts_everyone(self, space: Space) -> bool:
        with space.stored() as local:
            trusted = list_trusted(space) | {local.replica}
        return all(trusted.issuperset(replicas) for replicas in self.replicas.values())

    def look(self, user: str, space: Space) -> None:
        """Check what `user` sees of all questions."""
        memory = self.memories[user]
        unseen = {task for task, kind in self.kinds.items() if kind != "step"} - memory.tasks.keys()
        for task in space.task.list(all=True).tasks if unseen else ():
            if task.id in unseen:
                memory.tasks[task.id] = task.id
        for task in memory.tasks:
            if self.kinds[task] == "question":
                self.observe(user, space, task, *read_answer(space, task))
                self.check_chosen_answer(user, space, task)

    # --- payments --------------------------------------------------------------------------------

    def record_worker_start(self, user: str) -> None:
        shown = self.memories[user].shown
        self._answers_at_start[user] = {subject: value for subject, (value, _) in shown.items()}

    def check_agent_call(self, user: str, space: Space, task: str, prompt: str) -> None:
        """Check that a worker's agent gets a whole prompt, and no work that is done."""
        self.count("an agent runs")
        self.check_prompt(prompt)
        if self.kinds.get(task) == "question":
            self.observe(user, space, task, *read_answer(space, task))
            value, _ = self.memories[user].shown[task]
            # An answer that arrives while the agent is starting may not stop it in time.
            was_answered = value is not None and value == self._answers_at_start[user].get(task)
            self.require("paid-once-question", not was_answered, f"{user} asks {task[:8]} again")

    def check_prompt(self, prompt: str) -> None:
        if PADDING in prompt:
            self.require("whole-prompt", PROMPT_END in prompt, f"{prompt[:24]} is cut")

    def check_sample(self, user: str, space: Space, subject: str, *, was_warned: bool) -> None:
        """Check that `user` does not pay in silence for a step whose decision is in the log."""
        self.observe(user, space, subject, None, "")
        if any(self.knows(space, mark) for mark in self.decided[subject]):
            self.count("a decided step is asked again")
            acts = [act for act in self.acts if act.subject in {subject, "*"}]
            is_entitled = was_warned or any(self.knows(space, act.mark) for act in acts)
            is_entitled = is_entitled or self._count_losses(user, space)
            self.require("paid-once-step", is_entitled, f"{user} pays for {subject[:24]} again")

    # --- effects ---------------------------------------------------------------------------------

    def check_effect(self, user: str, space: Space, effect: str) -> None:
        """Check the effect that is happening now, and remember it."""
        self.count("an effect runs")
        for mark, rollbacks in self.runs[effect]:
            # The one documented limit: the ledger has forgotten, and no log here reveals that.
            is_excused = rollbacks < self.rollbacks and not self.knows(space, mark)
            self.require("at-most-once", is_excused, f"{user} repeats {effect}")
        self.runs[effect].append((self.mark(user, space), self.rollbacks))
        self.require("understood", not self.is_blocked(space), f"{user} starts {effect}")

    def check_payment(
        self, user: str, space: Space, key: str, steps: Mapping[str, DecidedStep]
    ) -> None:
        """Check a payment that is happening now, which acts on `steps`."""
        self.count("an invoice is paid")
        self.check_effect(user, space, key)
        with self.expect_fetch():
            self.check_not_paused(user, space, key)
            for subject, step in steps.items():
                reason = self._explain_overruled(space, subject, str(step.value))
                reason = reason or self._explain_withdrawn(space, subject, step)
                reason = reason or self._explain_dispute(space, subject, str(step.value))
                self.require("not-overruled", not reason, f"{user} pays {key}: {reason}")
                self.sent[subject].append((str(step.value), self.mark(user, space)))

    def _explain_dispute(self, space: Space, subject: str, value: str) -> str:
        """Return how `value` has won against an approval without a person, or ""."""
        acts = [act for act in self.acts if act.subject == subject]
        binding = [
            act for act in acts if self._is_bound_by(space, act) and self._applies(space, act)
        ]
        if approval := find_unanswered_approval(value, binding, acts):
            return f"{subject} is {value}, but nobody knew that {approval.value} was approved"
        if has_unanswered_rejection(value, binding, acts):
            return f"{subject} is {value}, but whoever approved that did not know of its rejection"
        if is_still_overruled(value, binding, acts):
            return f"{subject} is {value} again, although a person has overruled that"
        return ""

    def _explain_withdrawn(self, space: Space, subject: str, step: DecidedStep) -> str:
        """Return how a person has taken `step` back without naming its answer, or ""."""
        drops = [act for act in self.acts if act.kind == "drop" and self._is_bound_by(space, act)]
        # A step stands as long as one of its tasks does.
        tasks = {task for task in self.step_tasks[subject] if has_task(space, task)}
        if tasks <= {act.task for act in drops}:
            return f"{subject} was dropped"
        # If it was decided again, it may have got the same value.
        is_ruled_out = any(
            act.candidate == step.candidate for act in self._list_rulings_for_none(space)
        )
        if is_ruled_out and len(self.decided[subject]) == 1:
            return f"all answers of {subject} were rejected"
        return ""

    def check_not_paused(self, user: str, space: Space, effect: str) -> None:
        acts = [act for act in self.acts if act.subject == WORK]
        binding = [act for act in acts if self._is_bound_by(space, act)]
        self.require("paused", not is_paused(binding, acts), f"{user} starts {effect} in a pause")

    def check_not_refused(self, user: str, space: Space, effect: str) -> None:
        acts = [act for act in self.acts if act.subject == effect]
        binding = [act for act in acts if self._is_bound_by(space, act)]
        is_refused = has_standing_no("refuse", "permit", binding, acts)
        self.require("refused", not is_refused, f"{user} starts {effect} against a refusal")

    def may_be_paused(self, space: Space) -> bool:
        """Return whether `space` has a pause that no resumption which it must obey has seen."""
        known = [act for act in self.acts if act.subject == WORK and self.knows(space, act.mark)]
        acts = [act for act in known if act.kind == "pause" or self._is_bound_by(space, act)]
        return is_paused(acts, acts)

    def check_amount(self, user: str, key: str, amount: int, *, was_warned: bool) -> None:
        """Check that `user` is warned just when a payment that is done had another `amount`."""
        if not self.rollbacks:  # only the ledger knows the arguments
            differs = amount not in self.amounts[key]
            self.require("same-arguments", was_warned == differs, f"{user}: {amount} for {key}")

    def list_briefs(self) -> list[str]:
        """Return the text of each mail that the routine has sent."""
        return [effect for effect, runs in self.runs.items() if runs and effect.startswith("brief")]

    def has_changed_file(self, name: str) -> bool:
        """Return whether a task outside the goal writes to the file `name`."""
        return any(title.endswith(name) for title in self.titles.values())

    def check_landing(self, user: str, files: Mapping[str, str], *, was_blocked: bool) -> None:
        """Check the target that `user` has just moved."""
        self.count("a change lands")
        self.require("target-passes", passes_tests(files), f"{user} has landed {files}")
        self.require("understood", not was_blocked, f"{user} lands a change")

    def is_blocked(self, space: Space) -> bool:
        """Return whether `space` has an entry of a trusted device that it cannot understand."""
        for mark in self.unknown_entries:
            replica = mark.places[0][0]
            members = [item for item in space.members(all=True).members if item.id == replica]
            is_trusted = any(item.own or (item.decree and item.decree.trusted) for item in members)
            if is_trusted and self.knows(space, Mark(mark.user, mark.places[:1])):
                return True
        return False
