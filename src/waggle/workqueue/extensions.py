"""What the merge queue adds to the core. `make generate` enters it in the registry."""

from waggle.agents.records.runs import RUN_FOLD
from waggle.agents.runs.task_text import DESCRIBE_PURPOSE
from waggle.core.log.view.registry import Extension
from waggle.core.state.deliveries import FILTER_DELIVERED
from waggle.core.sync.upkeep import AFTER_ARCHIVING, AFTER_SYNC, POLL_FOR_WATCHERS
from waggle.core.winners.representatives import FIND_LANDED, FIND_REPRESENTATIVE
from waggle.workqueue.goals.briefing import describe_purpose
from waggle.workqueue.integration.remote_branches import poll_worker_targets
from waggle.workqueue.records.branch import BRANCH_FOLD, filter_landed_or_landing
from waggle.workqueue.records.goals import GOAL_FOLD
from waggle.workqueue.scheduling.checkpoint_sync import delete_spent_checkpoint_refs
from waggle.workqueue.scheduling.representatives import (
    find_landed_in_ballot,
    find_queue_representative,
)
from waggle.workqueue.workers.sync_upkeep import clean_up_after_sync

EXTENSIONS = (
    Extension(FILTER_DELIVERED, filter_landed_or_landing, folds=[BRANCH_FOLD]),
    Extension(FIND_REPRESENTATIVE, find_queue_representative, folds=[RUN_FOLD, BRANCH_FOLD]),
    Extension(FIND_LANDED, find_landed_in_ballot, folds=[RUN_FOLD, BRANCH_FOLD]),
    Extension(AFTER_SYNC, clean_up_after_sync),
    Extension(AFTER_ARCHIVING, delete_spent_checkpoint_refs),
    Extension(POLL_FOR_WATCHERS, poll_worker_targets),
    Extension(DESCRIBE_PURPOSE, describe_purpose, folds=[GOAL_FOLD]),
)
