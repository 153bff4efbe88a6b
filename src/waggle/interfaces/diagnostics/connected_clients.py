"""The check of the clients whose settings, outside the repository, lead to it."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.shared_types import Change
from waggle.interfaces.diagnostics.findings import (
    Diagnoses,
    Diagnosis,
    make_note,
    make_ok,
    make_warning,
)
from waggle.isolation.clients import USER_PRESETS
from waggle.isolation.onboarding.installer import plan_edits

_CODE = "client-setup"


def check_connected_clients(repository: Repository, environ: Mapping[str, str]) -> Diagnoses:
    """Report each client that is connected to this working tree, and what `init` would repair."""
    work_tree = repository.work_tree
    for name, preset in USER_PRESETS.items():
        if work_tree is None or not preset.is_connected(os.path.realpath(work_tree), environ):
            continue
        try:
            plan = plan_edits(work_tree, [name], USER_PRESETS, remove=False, environ=environ)
        except WaggleError as error:
            yield make_warning(_CODE, error.message, error.next_step)
            continue
        yield _diagnose_changes(name, plan.describe_changes())


def _diagnose_changes(name: str, changes: Sequence[Change]) -> Diagnosis:
    """Explain the `changes` that `waggle init --agent NAME` would make."""
    if outdated := [change.path for change in changes if change.action != "unchanged"]:
        message = f"the files that connect {name} to waggle are out of date: {', '.join(outdated)}"
        return make_warning(_CODE, message, f"To update them, run `waggle init --agent {name}`.")
    if notes := [f"{change.path}: {change.note}" for change in changes if change.note]:
        return make_note(_CODE, "; ".join(notes), f"Check that {name} offers waggle's tools.")
    return make_ok(_CODE, f"the settings of {name} have waggle's MCP server and skill")
