"""Keep the module names of earlier versions importable.

Pickles name the modules of their classes, and programs import modules such as `waggle.errors`. An
old name gives the same module object as the new one, and nothing is imported before it is asked
for. When you move a module that tests/released_modules.txt lists, add it to the table. No line may
be removed. Any other module is internal, and needs no line.
"""

from __future__ import annotations

import sys

TYPE_CHECKING = False  # every command imports this module, and `typing` is slow to import
if TYPE_CHECKING:
    from importlib.machinery import ModuleSpec
    from types import CodeType, ModuleType

NEW_NAMES = {
    "agents.events": "core.events",
    "agents.runs.answer_states": "core.winners.answer_states",
    "agents.runs.chosen_answers": "core.winners.chosen_answers",
    "agents.runs.chosen_digests": "core.winners.chosen_digests",
    "agents.runs.prompts": "core.state.prompts",
    "agents.runs.samples": "core.winners.samples",
    "agents.runs.steps": "core.winners.steps",
    "agents.runs.text_versions": "core.winners.text_versions",
    "api": "interfaces.api",
    "api.decide": "agents.steps.decide",
    "api.step_agents": "agents.steps.step_agents",
    "api.step_models": "agents.steps.step_models",
    "api.step_origins": "agents.steps.step_origins",
    "api.step_outages": "agents.steps.step_outages",
    "api.step_programs": "interfaces.commands.race.step_programs",
    "api.step_request": "agents.steps.step_request",
    "api.step_result": "core.winners.step_result",
    "api.step_samples": "agents.steps.step_samples",
    "api.step_tasks": "agents.steps.step_tasks",
    "api.step_turns": "agents.steps.step_turns",
    "api.value_types": "agents.steps.value_types",
    "audit": "core.log.audit",
    "broker": "interfaces.broker",
    "cancellable": "interfaces.commands.cancellable",
    "catalog": "isolation.catalog",
    "cli": "interfaces.cli",
    "clients": "isolation.clients",
    "commands": "interfaces.commands",
    "commands.device.checks": "interfaces.diagnostics",
    "commands.landing.untrusted": "interfaces.commands.output.untrusted_candidates",
    "commands.members.output": "interfaces.commands.output.agent_text",
    "commands.proposed_tests": "base.shared_types",
    "commands.results.answer_decisions": "core.winners.answer_decisions",
    "commands.status.attention": "workqueue.attention.items",
    "commands.status.race_questions": "workqueue.attention.race_reader",
    "commands.worker.summary": "interfaces.commands.output.queue_summary",
    "commands.worker.unreviewed": "workqueue.attention.unreviewed_changes",
    "compat": "interfaces.compat",
    "decisions": "workqueue.decisions",
    "decisions.last_shown": "core.winners.last_shown",
    "demo": "interfaces.demo",
    "diagnostics": "interfaces.diagnostics",
    "errors": "base.errors",
    "git": "base.git",
    "interfaces.api.decide": "agents.steps.decide",
    "interfaces.api.step_agents": "agents.steps.step_agents",
    "interfaces.api.step_models": "agents.steps.step_models",
    "interfaces.api.step_origins": "agents.steps.step_origins",
    "interfaces.api.step_outages": "agents.steps.step_outages",
    "interfaces.api.step_programs": "interfaces.commands.race.step_programs",
    "interfaces.api.step_request": "agents.steps.step_request",
    "interfaces.api.step_result": "core.winners.step_result",
    "interfaces.api.step_samples": "agents.steps.step_samples",
    "interfaces.api.step_tasks": "agents.steps.step_tasks",
    "interfaces.api.step_turns": "agents.steps.step_turns",
    "interfaces.api.value_types": "agents.steps.value_types",
    "interfaces.cancellable": "interfaces.commands.cancellable",
    "interfaces.commands.agent_status": "interfaces.commands.output.agent_text",
    "interfaces.commands.answer_checks": "interfaces.commands.tasks.answer_checks",
    "interfaces.commands.answer_status": "core.winners.answer_news",
    "interfaces.commands.answer_text": "interfaces.commands.output.answer_text",
    "interfaces.commands.answers": "core.winners.task_answers",
    "interfaces.commands.attention.device_items": "workqueue.attention.device_items",
    "interfaces.commands.attention.facts": "workqueue.attention.facts",
    "interfaces.commands.attention.items": "workqueue.attention.items",
    "interfaces.commands.attention.next_actors": "workqueue.attention.next_actors",
    "interfaces.commands.attention.notifications": "workqueue.attention.notifications",
    "interfaces.commands.attention.race_reader": "workqueue.attention.race_reader",
    "interfaces.commands.attention.rule": "workqueue.attention.rule",
    "interfaces.commands.attention.task_items": "workqueue.attention.task_items",
    "interfaces.commands.briefing_lines": "interfaces.commands.output.briefing_lines",
    "interfaces.commands.candidate_names": "core.state.agent_names",
    "interfaces.commands.chain_status": "interfaces.commands.status.chain_status",
    "interfaces.commands.change_rows": "interfaces.commands.output.change_rows",
    "interfaces.commands.effect_answers": "interfaces.commands.states.effect_answers",
    "interfaces.commands.effect_doubts": "core.ledger.effect_doubts",
    "interfaces.commands.effect_status": "interfaces.commands.states.effect_status",
    "interfaces.commands.forge_links": "interfaces.commands.states.forge_links",
    "interfaces.commands.goal_status": "interfaces.commands.output.goal_text",
    "interfaces.commands.goal_trial": "interfaces.commands.tasks.goal_trial",
    "interfaces.commands.idempotency": "core.state.idempotency",
    "interfaces.commands.landing.untrusted": "interfaces.commands.output.untrusted_candidates",
    "interfaces.commands.last_sync": "interfaces.commands.output.last_sync",
    "interfaces.commands.members.output": "interfaces.commands.output.agent_text",
    "interfaces.commands.offered_answers": "interfaces.commands.output.offered_answers",
    "interfaces.commands.paused_agents": "agents.runs.paused_agents",
    "interfaces.commands.question_state": "interfaces.commands.states.question_state",
    "interfaces.commands.queue_notices": "interfaces.commands.output.notice_text",
    "interfaces.commands.queue_state": "interfaces.commands.states.queue_state",
    "interfaces.commands.queue_summary": "interfaces.commands.output.queue_summary",
    "interfaces.commands.repositories": "base.git.space_repositories",
    "interfaces.commands.results.last_shown": "core.winners.last_shown",
    "interfaces.commands.routine_status": "interfaces.commands.output.routine_text",
    "interfaces.commands.shared_attempts": "interfaces.commands.tasks.shared_attempts",
    "interfaces.commands.shared_files.doubts": "interfaces.commands.shared_files.doubt_reader",
    "interfaces.commands.stage_reader": "interfaces.commands.states.stage_reader",
    "interfaces.commands.status.attention": "workqueue.attention.items",
    "interfaces.commands.status.overview": "agents.races.overview",
    "interfaces.commands.status.race_questions": "workqueue.attention.race_reader",
    "interfaces.commands.status_refresh": "interfaces.commands.states.status_refresh",
    "interfaces.commands.table_status": "interfaces.commands.output.table_status",
    "interfaces.commands.task_stage": "core.state.task_stage",
    "interfaces.commands.task_tests": "interfaces.commands.results.task_tests",
    "interfaces.commands.unreviewed_changes": "workqueue.attention.unreviewed_changes",
    "interfaces.commands.untrusted_candidates": "interfaces.commands.output.untrusted_candidates",
    "interfaces.commands.verdict_text": "interfaces.commands.output.verdict_text",
    "interfaces.commands.worker.summary": "interfaces.commands.output.queue_summary",
    "interfaces.commands.worker.unreviewed": "workqueue.attention.unreviewed_changes",
    "ledger": "core.ledger",
    "log": "core.log.format",
    "logstore": "core.log.storage",
    "mcp": "interfaces.mcp",
    "membership": "core.membership",
    "merge": "isolation.merge",
    "onboarding": "isolation.onboarding",
    "project": "workqueue.settings",
    "project.proposals": "base.shared_types",
    "ranking": "core.votes",
    "sandbox": "isolation.sandbox",
    "secretscan": "base.secretscan",
    "shared_files": "core.files",
    "shared_files.agent_edits": "agents.runs.agent_edits",
    "shared_files.claude_memory": "interfaces.commands.shared_files.claude_memory",
    "space": "core.log.space",
    "space_handle": "interfaces.space_handle",
    "state": "core.state",
    "state.agent_questions": "agents.records.agent_questions",
    "state.branch": "workqueue.records.branch",
    "state.costs": "agents.records.costs",
    "state.forge": "workqueue.records.forge",
    "state.forge_entries": "workqueue.records.forge_entries",
    "state.overview": "agents.races.overview",
    "state.query_costs": "agents.records.query_costs",
    "state.registry": "interfaces.registry",
    "state.remarks": "agents.records.remarks",
    "state.runs": "agents.records.runs",
    "state.steering": "agents.records.steering",
    "state.targets": "workqueue.records.targets",
    "store": "core.log.journal",
    "store_creation": "core.log.store_creation",
    "sync": "core.sync",
    "sync.lfs_upload": "isolation.worktree.lfs_upload",
    "system": "interfaces.system",
    "taskfile": "workqueue.taskfile",
    "textmerge": "core.files.textmerge",
    "utils": "base.utils",
    "view": "core.log.view",
    "web": "interfaces.web",
    "workqueue.decisions.answers": "core.winners.answer_decisions",
    "workqueue.decisions.rulings": "interfaces.commands.results.leading_candidate",
    "workqueue.monitoring.standing_notices": "workqueue.monitoring.goal_news",
    "workqueue.project": "workqueue.settings",
    "workqueue.scheduling.budget": "agents.budget",
    "workqueue.scheduling.leaderboard": "core.winners.leaderboard",
    "workqueue.workers.auto_archive": "core.sync.auto_archive",
    "workqueue.workers.untrusted_tasks": "workqueue.settings.untrusted_tasks",
    "worktree": "isolation.worktree",
}
"""Relative to `waggle`. A package's line covers those of its modules that have no line."""

SPLIT_MODULES = {
    "interfaces.commands.output.agent_text": ("core.membership.agent_status",),
    "interfaces.commands.output.answer_text": ("core.winners.answer_shapes",),
    "interfaces.commands.output.goal_text": ("workqueue.goals.goal_status",),
    "interfaces.commands.output.last_sync": ("core.sync.last_sync",),
    "interfaces.commands.output.notice_text": ("workqueue.attention.queue_notices",),
    "interfaces.commands.output.offered_answers": ("agents.races.offered_answers",),
    "interfaces.commands.output.queue_summary": (
        "agents.runs.paused_agents",
        "workqueue.attention.summary_shapes",
    ),
    "interfaces.commands.output.routine_text": ("workqueue.routines.routine_status",),
    "interfaces.commands.output.verdict_text": ("core.state.edit_rules", "core.votes.finding_text"),
    "interfaces.commands.shared_files.doubt_reader": ("core.files.doubts",),
    "workqueue.attention.next_actors": ("interfaces.commands.attention.text",),
    "workqueue.attention.unreviewed_changes": ("interfaces.commands.output.queue_summary",),
}
"""The modules that lost a function or class when they moved, and where those are now."""

_PREFIX = "waggle."


def _look_up(table: dict[str, str], name: str) -> str | None:
    """Return `name` with its longest prefix that is in `table` replaced, or None."""
    prefix = name
    while prefix:
        if prefix in table:
            return table[prefix] + name.removeprefix(prefix)
        prefix = prefix.rpartition(".")[0]
    return None


def _add_names_under_new_packages(table: dict[str, str]) -> dict[str, str]:
    """Return `table` with the names that `from OLD_PACKAGE import MODULE` asks for.

    Python appends the module to the package's own name, which is the new one.
    """
    extended = dict(table)
    for old_name, new_name in table.items():
        old_package, _, module = old_name.rpartition(".")
        new_package = _look_up(table, old_package)
        if new_package is not None:
            extended[f"{new_package}.{module}"] = new_name
    return extended


_ALIASES = _add_names_under_new_packages(NEW_NAMES)


def find_new_name(name: str) -> str | None:
    """Return the current name of the module `name`, or None if `name` is not an old name."""
    if not name.startswith(_PREFIX):
        return None
    new_name = _look_up(_ALIASES, name.removeprefix(_PREFIX))
    if new_name is None:
        return None
    # A package's line can lead to a module that has moved again since.
    return find_new_name(_PREFIX + new_name) or _PREFIX + new_name


class _AliasLoader:
    """Loads an old name as the module that `target` describes."""

    def __init__(self, target: ModuleSpec) -> None:
        self._target = target

    def create_module(self, _spec: ModuleSpec) -> ModuleType:
        from importlib import import_module

        module = import_module(self._target.name)
        self._own_spec = module.__spec__
        return module

    def exec_module(self, module: ModuleType) -> None:
        module.__spec__ = self._own_spec  # the import system has replaced it with that of the alias
        self._restore_split_names(module)

    def _restore_split_names(self, module: ModuleType) -> None:
        """Give `module` the names that it had under its old name, and that other modules took."""
        from importlib import import_module

        for part in SPLIT_MODULES.get(self._target.name.removeprefix(_PREFIX), ()):
            for name, value in vars(import_module(_PREFIX + part)).items():
                vars(module).setdefault(name, value)

    def get_code(self, _name: str) -> CodeType:
        """Return the code that `python -m` runs."""
        code: CodeType = self._target.loader.get_code(self._target.name)  # type: ignore[union-attr]
        return code


class _AliasFinder:
    """Finds the modules that have an old name."""

    def find_spec(
        self, name: str, _path: object = None, _target: object = None
    ) -> ModuleSpec | None:
        new_name = find_new_name(name)
        if new_name is None:
            return None
        from importlib.machinery import ModuleSpec
        from importlib.util import find_spec

        target = find_spec(new_name)
        if target is None:
            return None
        spec = ModuleSpec(name, _AliasLoader(target), origin=target.origin)  # type: ignore[arg-type]
        spec.has_location = target.has_location
        spec.submodule_search_locations = target.submodule_search_locations
        return spec


def install_finder() -> None:
    """Make the old names importable in this process."""
    # It must come first, or Python would load a second copy of a module from its package's path.
    sys.meta_path.insert(0, _AliasFinder())
