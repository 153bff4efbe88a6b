"""The benchmark of a routine's cost runs. No test asserts on timing, but one counts the work."""

from bench.routine_cost.aging import add_copied_periods
from bench.routine_cost.project import RoutineProject
from bench.speed.fixtures import open_space

from waggle.core.ledger.effects import PREFIX
from waggle.core.ledger.factory import open_ledger
from waggle.core.state.effect_tasks import build_effect_key, list_task_requests
from waggle.core.state.task_lists import list_assigned_tasks
from waggle.workqueue.effects.service import read_own_open_reports
from waggle.workqueue.integration.surplus_sets import find_surplus_sets
from waggle.workqueue.integration.task_targets import find_task_target
from waggle.workqueue.records.routines import filter_routine_tasks
from waggle.workqueue.routines.effect_progress import read_effect_progress


def count_work(project, monkeypatch):
    """Return the SQLite instructions and the git objects of the reads that a period repeats."""
    instructions, objects = [], []
    with open_space(project.root) as space, monkeypatch.context() as patch:
        view = space.read_snapshot()
        task = list_assigned_tasks(view.db, ["mail"])[0]
        key = build_effect_key(task)
        view.db.set_progress_handler(lambda: instructions.append(1), 1)
        find_surplus_sets(view)
        find_task_target(space, task.id)
        filter_routine_tasks(view, [task.id])
        read_own_open_reports(space)
        read_effect_progress(view, [task])
        list_task_requests(view, key)
        view.db.set_progress_handler(None, 1)

        objects_type = type(space.objects)
        read = objects_type.read_bytes
        patch.setattr(objects_type, "read_bytes", lambda *args: objects.append(1) or read(*args))
        assert open_ledger(space).fetch_value(PREFIX + key)
        for_one_key = len(objects)
        open_ledger(space).fetch_values(PREFIX)
        objects.clear()
        assert PREFIX + key in open_ledger(space).fetch_values(PREFIX)
    return len(instructions), for_one_key, len(objects)


def test_the_repeated_reads_of_a_period_do_not_grow_with_the_earlier_ones(tmp_path, monkeypatch):
    project = RoutineProject(tmp_path)
    project.measure_period()
    first = count_work(project, monkeypatch)
    add_copied_periods(project, 50)
    project.measure_period()
    for early, late in zip(first, count_work(project, monkeypatch), strict=True):
        assert late <= 1.1 * early
