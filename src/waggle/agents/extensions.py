"""What agents' runs add to the core. `make generate` enters it in the registry."""

from waggle.agents.records.rival_runs import find_task_writer_was_racing_on
from waggle.agents.records.runs import RUN_FOLD
from waggle.agents.records.steering import STEERING_FOLD, find_missed_messages
from waggle.core.log.view.registry import Extension
from waggle.core.state.default_task import FIND_TASK_IN_PROGRESS
from waggle.core.winners.text_versions import FIND_MISSED_MESSAGES

EXTENSIONS = (
    Extension(FIND_TASK_IN_PROGRESS, find_task_writer_was_racing_on, folds=[RUN_FOLD]),
    Extension(FIND_MISSED_MESSAGES, find_missed_messages, folds=[STEERING_FOLD]),
)
