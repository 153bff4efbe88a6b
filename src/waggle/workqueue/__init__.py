"""The task queue: many tasks on many devices, merged into one tested integration branch.

worker               takes tasks, runs attempts and lands their candidates
running_attempts     the slots, claims and errors of a worker's attempts
background           jobs whose exceptions must not be lost
worker_setup         a worker's options and dependencies
start_conditions     whether a worker may start agents, and on which tasks
claim_order          which worker gets a task that several have claimed
contention           how rival claims on a task or a tree take turns
obsolete_attempts    whether a running attempt has become pointless
shutdown             stops a worker in time and hands its tasks over
worker_checkpoints   when a worker pushes its agents' checkpoints
companion            runs a forge's reconciler beside the agents
worker_factory       builds those from the arguments and the target's policy
scheduler            a worker's decisions, as pure functions
decision_log         explains those decisions in the debug log
budget               what the agents have spent, with estimates for runs that were cut short
untrusted_tasks      the restrictions on work for tasks from a forge
forge_state          what pull requests and their feedback mean for the queue
ci_files             the files that configure a team's CI
attempt_planner      chooses the agent for a task's next attempt
start_point          chooses the commit that an attempt starts from
attempts             runs one agent on one task
delivery             judges and publishes what an agent submitted
checkpoint_sync      shares unfinished work with other devices
model                the queue's state as plain values
loader               reads that state from the view
snapshot             that state together with the branches built from it
status_cache         the last snapshot, stored for commands that must be fast
idle_refresh         skips a rebuild of the branches that would change nothing
leaderboard          reads and ranks one task's candidates
task_states          marks tasks as done or reopens them
duplicate_tasks      removes tasks that several devices imported from the same line
branch               the merge queue: which candidates are on the branch
invited_review       which candidates of invited workers need a review
merge_order          which candidate is merged next
blame                test failures that keep a candidate off the branch
gate                 keeps the branch tested
bisection            which tree of the branch to test next
failure_output       what failing tests printed, for the next agent
tree_claims          lets only one device test each of its trees
branch_tests         runs the branch's tests
target               finds, fetches and moves the target branch
remote_branches      notices that the remote has renamed or deleted it
push_errors          what to do when the remote refuses what should land
refs                 the local branches waggle/next and waggle/review
test_config          the test environment as one value, and its options
saved_settings       the test settings for commands that run without a worker
policy               the project's settings in .waggle.toml
forge_settings       its [forge] table
git_policy           signing and sign-off
commit_message       the agent's message with waggle's trailers
commit_hooks         runs the user's hooks in the sandbox
landing_plan         decides what may land, and has it tested
landing              signs the commits that land and moves the target
pull_request_branch  the branch for `land --as`
pull_request_text    the description of a pull request
cleanup              removes directories that are no longer needed
"""
