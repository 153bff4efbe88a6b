"""Shared state that needs no consensus: entry kinds, their folds and queries on them.

registers.py         multi-value registers, used for task fields and facts
tasks.py             tasks and their state
fields.py            the fields of tasks, and removals
edit_rules.py        which writes an edit supersedes
cycles.py            dependency cycles among tasks
dependency_gaps.py   the dependencies that an import could not give to a task
task_entries.py      the entry kinds that make up tasks
task_lists.py        lists and counts of tasks
overview.py          recent candidates and counts, for `status` and `prime`
duplicate_titles.py  tasks with similar titles
default_task.py      the task to use when a caller names none
agent_names.py       agent names that could mean several candidates
assignees.py         whether an agent may start a task now
claims.py            who is working on which task
claim_rules.py       which task an agent claims, and what became of its claims
fences.py            claims that keep older versions off a task
voters.py            who decides a task, and by which rule
question_terms.py    the lead, attempts, check and schema of a question
answers.py           which answers a change or an effect was based on
runs.py              agents' attempts and their checkpoints
remarks.py           review comments that sent candidates back
steering.py          messages to running agents, and requests that they stop
agent_questions.py   agents' questions to the operator, and the answers
forge_entries.py     the entry kinds for issues, pull requests and their feedback
forge.py             their fold and queries
facts.py             facts, with their time and author
fact_writes.py       which facts a new one supersedes
fact_import.py       imports facts in batches
fact_lines.py        the format of their import and export
members.py           which agents have joined or left
presence.py          which agents are alive and which are silent
replicas.py          the replicas whose logs are known
retirement.py        which devices have finished for good
branch.py            test results and landings of the integration branch
targets.py           the branch that each task is meant for
pauses.py            whether queue work is paused
start_gate.py        whether agents and effects may start
costs.py             what agents cost
query_costs.py       the costs and failures of planning and judging queries
file_saves.py        saves of shared files
effects.py           requests, approvals and outcomes of external effects
effect_tasks.py      who ordered a task's effect, and what it waits for
registry.py          all folds that this version knows
"""
