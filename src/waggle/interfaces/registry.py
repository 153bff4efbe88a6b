"""Written by `make generate` from the folds; do not edit.

Lists all folds that this version knows, with which a space is opened.

Most commands read an up-to-date view, or fold only one or two kinds of entries. A fold is therefore
imported only when an entry arrives whose kind starts with one of its prefixes. Its name, version
and schema hash are listed here, so that a view's version can be checked without importing it.
"""

from waggle.core.log.view.view import Fold, LazyFold

FOLDS: tuple[Fold, ...] = (
    LazyFold(
        "choice",
        23,
        "6385cdb0",
        "ballot candidate check question ruling vote",
        "core.votes.projection:RANKING_FOLD",
    ),
    LazyFold("answer_uses", 1, "c2965ce7", "answers", "core.state.answers:ANSWER_USE_FOLD"),
    LazyFold("claims", 4, "49141a4a", "task", "core.state.claims:CLAIM_FOLD"),
    LazyFold("effects", 3, "b5bc72c8", "effect", "core.state.effects:EFFECT_FOLD"),
    LazyFold("facts", 2, "48b55f29", "fact", "core.state.facts:FACT_FOLD"),
    LazyFold("files", 2, "7307c89e", "file", "core.state.file_saves:FILE_FOLD"),
    LazyFold("members", 2, "28e7236e", "agent", "core.state.members:MEMBER_FOLD"),
    LazyFold("pauses", 1, "518ceb9b", "work", "core.state.pauses:PAUSE_FOLD"),
    LazyFold("retirements", 1, "3f5a6a75", "device", "core.state.retirement:RETIREMENT_FOLD"),
    LazyFold("tasks", 15, "57e79816", "forge task", "core.state.tasks:TASK_FOLD"),
    LazyFold(
        "agent_questions",
        1,
        "2ddfdcc6",
        "run",
        "agents.records.agent_questions:AGENT_QUESTION_FOLD",
    ),
    LazyFold("asks", 2, "e2c126c2", "ask", "agents.records.query_costs:QUERY_COST_FOLD"),
    LazyFold("remarks", 1, "d308316c", "remark", "agents.records.remarks:REMARK_FOLD"),
    LazyFold("runs", 8, "7c4f6662", "run", "agents.records.runs:RUN_FOLD"),
    LazyFold("checkpoints", 1, "6c7b038b", "checkpoint", "agents.records.runs:CHECKPOINT_FOLD"),
    LazyFold("steering", 1, "d33e8fcc", "steer", "agents.records.steering:STEERING_FOLD"),
    LazyFold("branch", 5, "db9e36bb", "result tree", "workqueue.records.branch:BRANCH_FOLD"),
    LazyFold("forge", 2, "76325c03", "forge", "workqueue.records.forge:FORGE_FOLD"),
    LazyFold("targets", 1, "adb1aa06", "target", "workqueue.records.targets:TARGET_FOLD"),
)
