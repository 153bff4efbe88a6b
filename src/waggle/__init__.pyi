"""Written by `make generate` from the export table in __init__.py; do not edit."""

from waggle.agents.records.runs import Checkpoint as Checkpoint
from waggle.agents.tables.table_result import DecidedRow as DecidedRow
from waggle.agents.tables.table_result import DecidedTable as DecidedTable
from waggle.base.errors import AmbiguousError as AmbiguousError
from waggle.base.errors import BehindError as BehindError
from waggle.base.errors import BusyError as BusyError
from waggle.base.errors import DamagedError as DamagedError
from waggle.base.errors import EnvironmentError as EnvironmentError
from waggle.base.errors import FailedError as FailedError
from waggle.base.errors import HeldError as HeldError
from waggle.base.errors import InDoubtError as InDoubtError
from waggle.base.errors import InternalError as InternalError
from waggle.base.errors import InterruptedError as InterruptedError
from waggle.base.errors import InvalidError as InvalidError
from waggle.base.errors import LimitError as LimitError
from waggle.base.errors import NoRepositoryError as NoRepositoryError
from waggle.base.errors import NotAllowedError as NotAllowedError
from waggle.base.errors import NotFoundError as NotFoundError
from waggle.base.errors import NotInitialisedError as NotInitialisedError
from waggle.base.errors import NotPushedError as NotPushedError
from waggle.base.errors import NotRunError as NotRunError
from waggle.base.errors import UndecidedError as UndecidedError
from waggle.base.errors import UnfinishedError as UnfinishedError
from waggle.base.errors import UnreachableError as UnreachableError
from waggle.base.errors import UsageError as UsageError
from waggle.base.errors import WaggleError as WaggleError
from waggle.base.errors import WouldLoseError as WouldLoseError
from waggle.core.events import Event as Event
from waggle.core.ledger.saga import NothingHappenedError as NothingHappenedError
from waggle.core.log.format.entry import Agent as Agent
from waggle.core.log.format.entry import Entry as Entry
from waggle.core.log.journal.journal import Written as Written
from waggle.core.log.space import Draft as Draft
from waggle.core.state.tasks import TaskAdd as TaskAdd
from waggle.core.votes.candidates import Candidate as Candidate
from waggle.core.votes.checks import Check as Check
from waggle.core.votes.outcome import Outcome as Outcome
from waggle.core.votes.rulings import Ruling as Ruling
from waggle.core.votes.votes import Vote as Vote
from waggle.core.winners.step_result import DecidedStep as DecidedStep
from waggle.core.winners.step_result import OpenQuestionError as OpenQuestionError
from waggle.interfaces.api.race_calls import race as race
from waggle.interfaces.api.race_calls import start_race as start_race
from waggle.interfaces.api.space import Space as Space
from waggle.interfaces.api.space import open as open
from waggle.interfaces.commands.race.output import RaceResult as RaceResult
from waggle.interfaces.commands.results.output import Choice as Choice
from waggle.interfaces.compat import choose as choose

__version__: str
__all__ = [
    "Agent",
    "AmbiguousError",
    "BehindError",
    "BusyError",
    "Candidate",
    "Check",
    "Checkpoint",
    "Choice",
    "DamagedError",
    "DecidedRow",
    "DecidedStep",
    "DecidedTable",
    "Draft",
    "Entry",
    "Event",
    "FailedError",
    "HeldError",
    "InDoubtError",
    "InternalError",
    "InvalidError",
    "LimitError",
    "NoRepositoryError",
    "NotAllowedError",
    "NotFoundError",
    "NotInitialisedError",
    "NotPushedError",
    "NotRunError",
    "NothingHappenedError",
    "OpenQuestionError",
    "Outcome",
    "RaceResult",
    "Ruling",
    "Space",
    "TaskAdd",
    "UndecidedError",
    "UnfinishedError",
    "UnreachableError",
    "UsageError",
    "Vote",
    "WaggleError",
    "WouldLoseError",
    "Written",
    "choose",
    "race",
    "start_race",
]
