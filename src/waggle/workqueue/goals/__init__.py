"""Goals: a plan ends in a question, whose answer starts another round until the goal is met.

pursuer    checks finished rounds, adds the next ones and reports, for `work`
progress   reads how far each goal has come, for `status`
goal_state the type of that
rule       decides what a goal needs next, and what has stopped it
questions  the question that ends a round, and what its answer says
answers    reads its answer, and turns the follow-ups into tasks
question_edit  gives that question the round's results
results    reads the results of its tasks, and the commits to test
reports    the words for its end, and whether a report still holds
rounds     appends a round
goal_test  runs the goal's test with the test files from before the goal
"""
