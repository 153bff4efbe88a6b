"""Judging a candidate, by its tests and by other agents.

judging            the one function that judges a commit as a candidate for a task
rechecks           tests a published candidate again, on request
comparison         compares a task's passing candidates with each other
hidden_tests       tests that agents cannot see
judge              asks an agent which of several values is correct
reviewer           asks an agent whether a candidate solves its task
final_decision     asks again if a reviewer or judge has gone on after its decision
prompt_diff        a change as a reviewer's prompt shows it
pair_review        asks the reviewer which of two candidates is better
merge_review       asks the reviewer whether two insertions at the same place fit together
answer_jury        checks answers, has judges vote, and records the winner
answer_check       runs a question's check on a conclusion
check_errors       why such a check gave no verdict on this device
answer_vote        asks a judge for its votes on answers
judge_material     a task and its answers as their judge sees them
shared_only_results  finishes a task whose agent has only edited shared files
task_changes       separates one task's changes from those of other tasks
instruction_files  files in a candidate that a reviewer must not obey
"""
