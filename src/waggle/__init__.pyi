"""Written by `make generate` from the export table in __init__.py; do not edit."""

from waggle.agents.events import Event as Event
from waggle.api.space import Space as Space
from waggle.api.space import open as open
from waggle.api.space import race as race
from waggle.api.space import start_race as start_race
from waggle.api.step_result import DecidedStep as DecidedStep
from waggle.api.step_result import OpenQuestionError as OpenQuestionError
from waggle.commands.race.output import RaceResult as RaceResult
from waggle.commands.results.output import Choice as Choice
from waggle.compat import choose as choose
from waggle.errors import AmbiguousError as AmbiguousError
from waggle.errors import BehindError as BehindError
from waggle.errors import BusyError as BusyError
from waggle.errors import DamagedError as DamagedError
from waggle.errors import EnvironmentError as EnvironmentError
from waggle.errors import FailedError as FailedError
from waggle.errors import HeldError as HeldError
from waggle.errors import InDoubtError as InDoubtError
from waggle.errors import InternalError as InternalError
from waggle.errors import InterruptedError as InterruptedError
from waggle.errors import InvalidError as InvalidError
from waggle.errors import LimitError as LimitError
from waggle.errors import NoRepositoryError as NoRepositoryError
from waggle.errors import NotAllowedError as NotAllowedError
from waggle.errors import NotFoundError as NotFoundError
from waggle.errors import NotInitialisedError as NotInitialisedError
from waggle.errors import NotPushedError as NotPushedError
from waggle.errors import NotRunError as NotRunError
from waggle.errors import UndecidedError as UndecidedError
from waggle.errors import UnfinishedError as UnfinishedError
from waggle.errors import UnreachableError as UnreachableError
from waggle.errors import UsageError as UsageError
from waggle.errors import WaggleError as WaggleError
from waggle.errors import WouldLoseError as WouldLoseError
from waggle.ledger.saga import NothingHappenedError as NothingHappenedError
from waggle.log.entry import Agent as Agent
from waggle.log.entry import Entry as Entry
from waggle.ranking.candidates import Candidate as Candidate
from waggle.ranking.checks import Check as Check
from waggle.ranking.outcome import Outcome as Outcome
from waggle.ranking.rulings import Ruling as Ruling
from waggle.ranking.votes import Vote as Vote
from waggle.space import Draft as Draft
from waggle.state.runs import Checkpoint as Checkpoint
from waggle.state.tasks import TaskAdd as TaskAdd
from waggle.store.journal import Written as Written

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
    "DecidedStep",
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
