"""Decide whether a candidate completes its task.

verdict              decides whether a candidate completes its task
gate                 performs the test runs that a verdict depends on
tree_runs            runs the candidate and its mixed trees, and skips what cannot matter
mutation_check       detects code that fools the tests
interrupted_runs     what follows from a run that was killed or met a full disk
unrun_tests          finds edits to tests that did not run
skipped_commands     the commands whose paths a candidate does not change
"""
