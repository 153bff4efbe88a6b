"""Shared state that needs no consensus: entry kinds, their folds and queries on them.

registers.py         multi-value registers, used for task fields and facts
tasks.py             tasks and their state
fields.py            the fields of tasks, and removals
removals.py          a person's removal or drop, which stands against an unseen edit
decision_text.py     who has said no, and what has become of that
edit_rules.py        which writes an edit supersedes
cycles.py            dependency cycles among tasks
dependency_gaps.py   the dependencies that an import could not give to a task
task_entries.py      the entry kinds that make up tasks
task_lists.py        lists and counts of tasks
duplicate_titles.py  tasks with similar titles
default_task.py      the task to use when a caller names none
agent_names.py       the candidate that an agent's name stands for
assignees.py         whether an agent may start a task now
claims.py            who is working on which task
claim_rules.py       which task an agent claims, and what became of its claims
fences.py            claims that keep older versions off a task
voters.py            who decides a task, and by which rule
question_terms.py    the lead, attempts, check and schema of a question
reserved_questions.py what nobody may do to a question that is reserved for a person
sagas.py             how far each saga has got
steps.py             the identity of a step, and which tasks are that step
answers.py           which answers a change or an effect was based on
facts.py             facts, with their time and author
fact_writes.py       which facts a new one supersedes
fact_keys.py         the keys of facts that differ only in case or spacing
fact_search.py       searches facts and lines of files together
search_terms.py      splits text and questions into words
fact_import.py       imports facts in batches
fact_lines.py        the format of their import and export
members.py           which agents have joined or left
presence.py          which agents are alive and which are silent
replicas.py          the replicas whose logs are known
device_names.py      what each device calls itself
retirement.py        which devices have finished
pauses.py            whether queue work is paused
ignored_decisions.py the decisions that do not count here, and how to make them count
start_gate.py        whether agents and effects may start
file_saves.py        saves of shared files
file_modes.py        which shared files have a stamp
effects.py           requests, approvals and outcomes of external effects
effect_tasks.py      who ordered a task's effect, and what it waits for
prompts.py           prompts of any length, and the trusted note on a task
entry_files.py       the files that are attached to an entry
deliveries.py        which candidates have been delivered
task_stage.py        the one state of a task that every view shows
effect_shapes.py     a task that is an effect, as commands return it
idempotency.py       whether a repeated key asks for the same write
"""
