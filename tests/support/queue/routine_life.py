"""A routine on a store without agents, whose log and target a test changes one event at a time."""

from __future__ import annotations

from tests.support.attention import send_notifications
from tests.support.queue.answering import answer_question
from tests.support.queue.project_life import ProjectLife

from waggle.agents.records.runs import RunEnd, RunPlan
from waggle.core.state.task_lists import list_tasks
from waggle.workqueue.routines.keeper import RoutineKeeper
from waggle.workqueue.routines.routine_status import list_routine_statuses
from waggle.workqueue.scheduling.retries import ATTEMPTS_MAX

HOUR_MS = 3_600_000
SCHEDULE = '''
[schedules.brief]
cron = "{cron}"
tasks = """
[seq:1] [answer] {title}
[seq:2] [depends:1] [answer] Check it
"""
'''


class Routine(ProjectLife):
    """Its clock starts at midnight, and its periods begin at half past each hour."""

    def __init__(self, world):
        super().__init__(world)
        self.messages = []
        self.keeper = RoutineKeeper(self.space, self.messages.append, self.messages.append)
        self.set_schedule()

    def set_schedule(self, cron="30 * * * *", title="Write", text=None):
        text = SCHEDULE.format(cron=cron, title=title) if text is None else text
        blob = self.git("hash-object", "-w", "--stdin", data=text)
        self.commit(self.git("mktree", data=f"100644 blob {blob}\t.waggle.toml\n"), "Settings")
        self.wait(0)

    def wait(self, hours):
        self.world.clock.advance_ms(hours * HOUR_MS)
        snapshot = self.refresh()
        self.keeper.record_failures(snapshot.target, snapshot)
        if self.keeper.summarize_due_work(snapshot.target):
            self.keeper.advance(snapshot.target, lambda _tasks: snapshot, is_fetched=True)
        assert self.keeper.summarize_due_work(snapshot.target) is None

    def list_open(self):
        tasks = list_tasks(self.space.refresh_view(), -1)
        return sorted((task for task in tasks if task.state == "open"), key=lambda task: task.at)

    def finish(self):
        for task in self.list_open():
            answer_question(self.space, task.id, f"the answer to {task.body.title}")

    def fail(self):
        task, base = self.list_open()[0].id, self.git("rev-parse", "main")
        for slot in range(1, ATTEMPTS_MAX + 1):
            self.append(RunPlan(task=task, slot=slot, name="a", command="a", base=base, on=()))
            self.append(RunEnd(task=task, slot=slot, status="crashed", duration_ms=99_000))
        self.wait(0)

    def list_states(self):
        (status,) = list_routine_statuses(self.space)
        return [period.state for period in reversed(status.periods)]

    def send_notices(self):
        self.refresh()
        return [notice.message for notice in send_notifications(self.space)]
