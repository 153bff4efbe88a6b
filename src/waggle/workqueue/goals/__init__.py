"""Goals: a plan ends in a question, whose answer starts another round until the goal is met.

pursuer        checks finished rounds, adds the next ones and reports, for `work`
facts          gathers what the rule needs
rule           decides what a goal needs next, and what has stopped it
results        reads the results of its tasks, and finds the commits to test
branch_runs    runs the test of a goal in the log on a commit of the branch
goal_test      runs the goal's test with its files from before the goal
text           the goal's one current wording
briefing       what planners, authors and reviewers are told about the goal
needs          what the goals in progress add to a worker's configuration
questions      the text of the question that ends a round, and what an answer says
question_edit  gives that question the round's results
answers        reads its answer, and turns the follow-ups into tasks
rounds         appends a round
reports        the words for a goal's end, and for a run of its test
progress       reads how far each goal has come, for `status`
goal_state     the type of that
goal_status    how each goal stands, and what a person can do about it
"""
