"""The integration branch: what is on it, what it is based on, and its tests.

model            the queue's state as plain values
loader           reads that state from the view
task_loader      reads its tasks
answer_tasks     what answers mean for its tasks and attempts
line_copies      compares the tasks that several devices imported from one line
duplicate_tasks  removes tasks that several devices imported from the same line
surplus_sets     keeps one set of tasks for each round of a goal and each period of a routine
set_decisions    whether a person has decided anything about one of two such sets
denied_changes   holds the changes that a person's no covers, although it names another entry
goal_chains      reads the rounds of each goal, and holds the tasks that may not start
goal_outcomes    whether a goal is still met, and what waits for that
goal_runs        what the recorded runs of a goal's test mean for the queue and for effects
goal_failures    why a goal's test did not pass, in words for people
goal_steering    what a person has said about a goal through the question of any round
effect_holds     keeps agents off the tasks that are effects
branch           the merge queue: which candidates are on the branch
reverts          why the branch reverts each change, and what becomes of it
landing_rules    which candidates need a review before they land
change_doubts    the one list of doubts about a change
merge_reviews    asks the reviewer about merged lines, and records its decisions
merge_order      which candidate is merged next
blame            test failures that keep a candidate off the branch
forge_state      what pull requests and their feedback mean for the queue
commit_message   the agent's message with waggle's trailers
refs             the local branches waggle/next and waggle/review
branch_tests     runs the branch's tests
failure_holds    releases candidates once the failing tests of the target can check them
intermittent_holds  holds the change with which a test of the branch starts to fail at times
failure_output   what failing tests printed, for the next agent
bisection        which tree of the branch to test next
target           finds, fetches and moves the target branch
history          its recent commits, and the candidates that they name
squashes         finds candidates in commits that do not name them
landing_states   whether a candidate has landed, given the log and that history
task_targets     the branch that each task is meant for
target_choice    the branch that a user chooses for a task
target_discovery renamed targets, and the targets of older candidates
target_files     where the store keeps each target's files
work_settings    the last worker's settings for each target
required_settings adds what the target has come to require to those settings
unpublished_edits stops workers and landings while the target lacks the user's settings
worker_notes     what running workers tell the daemon and `status`
worker_records   whether each worker of this clone runs, has ended or was killed
remote_branches  notices that the remote has renamed or deleted it
push_errors      what to do when the remote refuses what should land
"""
