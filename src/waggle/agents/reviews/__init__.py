"""Judging a candidate, by its tests and by other agents.

judging            the one function that judges a commit as a candidate for a task
rechecks           tests a published candidate again, on request
comparison         compares a task's passing candidates with each other
hidden_tests       tests that agents cannot see
judge              asks an agent which of several values is correct
reviewer           asks an agent whether a candidate solves its task
prompt_diff        a change as a reviewer's prompt shows it
pair_review        asks the reviewer which of two candidates is better
answer_vote        has judges vote on answers, and records the winner
task_changes       separates one task's changes from those of other tasks
instruction_files  files in a candidate that a reviewer must not obey
"""
