"""What `race --rows` and `decide_rows` return."""

from __future__ import annotations

from typing import Any, Literal, TypeAlias

from waggle.base.utils.model import Model

RowStatus: TypeAlias = Literal["decided", "approved", "known", "open", "failed", "pending"]


class RowAnswer(Model, frozen=True, kw_only=True, gc=False):
    """One of the different answers to a row."""

    value: Any
    """A JSON value. It is untrusted."""
    candidate: str
    """The id of the candidate that holds the answer."""
    agents: tuple[str, ...]
    """Who has given it, once for each sample. It is empty if a person has typed it."""
    confidence: int | None
    """The mean of what those agents have stated, in percent, or None if none has."""
    explanation: str = ""
    """The reason that one of them has given, if the table asks for that. It is untrusted."""


class DecidedRow(Model, frozen=True, kw_only=True, gc=False):
    """The state of one row."""

    number: int
    """Its position among the rows, from 1."""
    status: RowStatus
    """Whether the row has an answer, and how it got it."""
    value: Any = None
    """The chosen or known answer, or the leader of an open row. It is untrusted."""
    votes: int = 0
    """How many samples agree with `value`."""
    samples: int = 0
    """How many samples the row has."""
    answers: tuple[RowAnswer, ...] = ()
    """The answers that can be chosen. The chosen or leading one is first."""
    task: str = ""
    """The row's question, which commands such as `choose` and `approve` take."""
    problem: str = ""
    """Why it has failed, has not scored every agent, or has no `value` of the requested type."""
    sheet_row: int = 0
    """Its number in its workbook, or 0. Messages and a summary then name it by that number."""
    is_partly_known: bool = False
    """Whether it is known in one field, and no person has approved the others that count."""


class AgentScore(Model, frozen=True, kw_only=True):
    """How one agent has done on a table."""

    name: str
    """The name of the agent."""
    is_asked: bool
    """False if it has clearly fewer right answers than the best agent, or only unusable replies."""
    right: int
    """On how many of the scored rows its first sample was right."""
    unanswered: int
    """On how many of those it gave no sample with its present options."""
    compared: int
    """How many decided or approved rows it has a sample for."""
    agreed: int
    """On how many of those it gave the chosen answer. This is not its accuracy."""
    tokens: int | None
    """The tokens that were used, or None if they were not reported."""
    cost_microusd: int | None
    """In millionths of a dollar, or None if it reports no price."""
    unpriced: int = 0
    """How many answers that cost leaves out, because their own is not known."""
    unusable: int = 0
    """On how many of the scored rows its first sample was cut off, refused or unreadable."""
    unusable_replies: int = 0
    """How many such replies it has given with its present options, on any row."""
    problem: str = ""
    """The commonest reason for them."""
    disputed: int = 0
    """How many open rows with different answers it has voted on. `compared` lacks those."""
    left_out_on: int = 0
    """On how many earlier known rows it was clearly worse, if it is not asked for that reason."""
    left_out_in: str = ""
    """The file that had those rows."""


class ClassScore(Model, frozen=True, kw_only=True):
    """How the vote would have done on the known rows of one class."""

    name: str
    """The class, which is one of the possible answers."""
    rows: int
    """How many known rows have this class."""
    right: int
    """How many of them it would have decided rightly."""
    open: int
    """How many of them it would have left open."""


class TakenLabel(Model, frozen=True, kw_only=True):
    """A person's answer that a run has taken from a file or from another table."""

    row: int
    """The number of the first row that it settles."""
    value: Any
    """The answer, as a JSON value."""
    equal_rows: int = 0
    """How many other rows it settles, because they have the same cells in the prompt's columns."""


class AccuracyEstimate(Model, frozen=True, kw_only=True):
    """The vote, replayed on the known rows. It holds for the others only if those are typical."""

    right: int
    """How many of the rows in `decided` the vote would have got right."""
    decided: int
    """How many of the scored rows the vote would have decided."""
    low: float
    """The lower end of the 95 % interval of `right / decided`."""
    high: float
    """The upper end of that interval."""


class SpotChecks(Model, frozen=True, kw_only=True):
    """A person's checks of random rows among those that the models decided."""

    checked: int = 0
    """How far that person has come in the random order, without a gap."""
    errors: int = 0
    """How many of those rows they have corrected or rejected."""
    unchecked: int = 0
    """How many decided rows no person has looked at."""
    unsettled: int = 0
    """How many rows have no final answer. The estimate and the bound count them as wrong."""
    partly_known: int = 0
    """How many rows are known in only one field. The bound counts them as wrong."""
    wrong_about: int | None = None
    """An estimate of the rows that are still wrong, or None after too few checks."""
    wrong_at_most: int | None = None
    """The most that are, with 95 % confidence. It holds whenever the person stops checking."""


class RunCost(Model, frozen=True, kw_only=True):
    """What one run has added to the cost of its table."""

    rows: int
    """How many different rows it has asked about."""
    tokens: int | None
    """The tokens that were used, or None if they were not reported."""
    cost_microusd: int | None
    """Without the agents that report no price, or None if none has reported one."""
    unpriced: int = 0
    """How many answers that cost leaves out, because their own is not known."""


class CostEstimate(Model, frozen=True, kw_only=True):
    """What the rows that still need asking would cost, if they are like the measured ones."""

    rows: int
    """How many different rows those are."""
    tokens: int | None
    """The tokens that they would use, or None if that is unknown."""
    cost_microusd: int | None
    """What they would cost, in millionths of a dollar, or None if that is unknown."""
    unpriced: int = 0
    """How many answers that cost leaves out, because their own is not known."""
    measured_rows: int
    """The number of rows on which the estimate is based."""
    unmeasured_known_rows: int
    """How many of `rows` are known, but count as others because no known row was measured."""


class RowProblem(Model, frozen=True, kw_only=True):
    """A problem that rows have."""

    problem: str
    """What is wrong."""
    rows: int
    """How many rows have the problem."""
    first: int
    """The number of the first such row."""


class TableSummary(Model, frozen=True, kw_only=True):
    """The state of a table, as of the rows of its last run."""

    name: str
    """Identifies the table, and is the name of its space."""
    question: str
    """The prompt that is asked about each row."""
    source: str
    """The file that the rows came from."""
    counts: dict[str, int]
    """The number of rows with each status."""
    scored: int
    """The number of different known rows on which the agents were scored."""
    agents: tuple[AgentScore, ...]
    """In the order in which they are asked. Those that are left out come last."""
    estimate: AccuracyEstimate | None
    """None if the vote decides no known row, with `missing_classes`, or if it covers no row."""
    has_schema: bool
    """Whether the answers must fit a schema."""
    has_other_evidence: bool
    """Whether a check or a judge also decides rows, which `estimate` does not reflect."""
    problems: tuple[RowProblem, ...]
    """The commonest problems of its rows."""
    tokens: int | None
    """The tokens that were used, or None if they were not reported."""
    cost_microusd: int | None
    """What all runs of the table have cost, without the agents that report no price."""
    unpriced: int = 0
    """How many answers that cost leaves out, because their own is not known."""
    is_complete: bool
    """Whether each row within the limit is decided, approved or known, without a problem."""
    stopped: str = ""
    """Why the run did not ask about all rows, with the next step."""
    out: str = ""
    """The file that the run has written."""
    answers_in: str = ""
    """Where the answers are in that file if it is a workbook, with the columns and the sheet."""
    shared_with: str = ""
    """The remote that has received the table in this run."""
    not_shared: str = ""
    """Why that remote has not received the results, with the next step."""
    ignored_decisions: tuple[str, ...] = ()
    """A sentence for each operator whose decisions do not count on this device."""
    classes: tuple[ClassScore, ...] = ()
    """The values of the schema's enums that the scored rows have."""
    decided_otherwise: int = 0
    """How many decided rows `estimate` does not describe, since other agents were asked there."""
    missing_classes: tuple[str, ...] = ()
    """Those that no scored row has."""
    scores_from: str = ""
    """The earlier file whose known rows give the scores, if this one has none."""
    overruled_approvals: tuple[int, ...] = ()
    """The numbers of the rows on which a known answer takes the place of another approved one."""
    kept_copies: tuple[str, ...] = ()
    """The files that keep what somebody had changed in `out`, or another table had written."""
    guarded_cells: int = 0
    """How many cells of `out` got an apostrophe, so that no spreadsheet runs them as a formula."""
    labels_offered: str = ""
    """The value for `labels_from` that takes labels which this table lacks."""
    labels_taken: tuple[TakenLabel, ...] = ()
    """The answers of a person that this run has taken from other tables or files."""
    labels_not_taken: tuple[str, ...] = ()
    """A sentence for each label that could not be taken, with its place and the reason."""
    earlier_inputs: tuple[str, ...] = ()
    """A sentence for each earlier file of the table that has unsettled or disputed rows."""
    self_agreed: int = 0
    """On how many decided rows one model has agreed with itself, and no other with it."""
    agreed_without_order: int = 0
    """On how many decided rows the winning votes list the same items in different orders."""
    scored_field: str = ""
    """The one field that the scores and `estimate` measure, if other fields count too."""
    spot_checks: SpotChecks = SpotChecks()
    """What a person's checks of random rows have shown."""
    replaced_by: str = ""
    """The table that has since written the output of `source`. Only `status` and `cost` set it."""
    this_run: RunCost | None = None
    """None unless this is the result of a run."""
    remaining: CostEstimate | None = None
    """Given after a run with a limit or an early stop, if the agents report what they use."""
    shared_approvals: str = ""
    """Says which approved rows also occur in other files of the table, if any do."""
    unaskable: int = 0
    """How many of the failed rows could not be asked, so that nobody can answer them."""


class DecidedTable(TableSummary, frozen=True, kw_only=True):
    """A table with its rows, in the order of the input."""

    rows: tuple[DecidedRow, ...]
    """The state of each row."""
