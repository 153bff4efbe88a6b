"""Commands that publish, test, vote on, rank, approve and apply candidates.

publish         `publish` and `checkpoint`
ci_steps        brings the steps of CI up to date while no worker runs
check           `check`, which tests a candidate
try_candidates  `try`, which runs candidates' applications
vote            `vote`
choose          `choose` and `ruling`
show            `show`
question        `question`, which breaks a tie
approve         `approve` and `reject`
own_answers     the answer that a person gives with `approve --text`
apply           `diff` and `apply`
review_diff     the changes to test files that `show` prints
lookup          finds the candidate that an argument names
leading_candidate  finds the one that a task stands for
output          result types and text for candidates and rankings
task_tests      compares a task's candidates after a test run
"""
