"""Commands for task files. Their formats are in `waggle.workqueue.taskfile`.

render        writes QUEUE.md, FACTS.md and MEMBERS.md
import_tasks  imports a list, a plan or a tracker's export
routine_runs  adds the tasks of a routine outside its schedule
list_terms    resolves the check and the schema on a line of a list
planned_goals adds the goal of a plan together with its tasks
"""
