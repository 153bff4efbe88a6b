"""The task queue: many tasks on many devices, merged into one tested integration branch.

decisions/      what a person does with candidates: approving, combining, applying and undoing
attention/      the one list of what needs a person
workers/        the worker: the process that runs agents and keeps the branch tested
goals/          goals, which are checked after each round of tasks
routines/       routines, which add their tasks in each period of a schedule
monitoring/     a worker's health, metrics and notifications
effects/        tasks that run an effect once their dependencies have landed
landing/        moving the target branch to the candidates that may land
scheduling/     what a worker does next: which task, which agent and which start commit
integration/    the integration branch: what is on it, what it is based on, and its tests
settings/       the project's settings, their precedence, and detecting those that it lacks
taskfile/       importing task files, and rendering QUEUE.md
records/        the queue's kinds of entry, with their folds and queries
cleanup         which files the queue still needs, for `waggle clean`
text_changes    what an edit or a message means for a task's runs and candidates
failure_counts  how often coordination failed, for `waggle stats`
extensions      what this package adds to the core
"""
