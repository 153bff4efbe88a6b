"""The kinds of entry that the merge queue reads, with their folds and queries.

branch         test results and landings of the integration branch
targets        the branch that each task is meant for
forge_entries  the entry kinds for issues, pull requests and their feedback
forge          their fold and queries
task_sets      the sets of tasks that any device may add
goals          the rounds of goals, their checks and their outcomes
routines       the versions and the periods of routines
notices        the notifications that have been sent about those
"""
