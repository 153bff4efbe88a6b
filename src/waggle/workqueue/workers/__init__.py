"""The worker: the process that runs agents and keeps the branch tested.

worker              takes tasks, runs attempts and lands their candidates
snapshot_source     takes its snapshots, from what is on this device
transfers           everything that it needs from remotes, beside its loop
repeated_job        runs one kind of transfer, and notices a stall
log_link            exchanges logs and claims, through the daemon or git
target_follower     fetches the target
news                wakes it when entries arrive
awaited_files       notices entries that have arrived ahead of their files
task_starter        picks and claims its next task
task_prospects      which tasks it can get further, and with which agents and judges
running_attempts    the slots, claims and errors of a worker's attempts
ordered_slots       tests the oldest attempt first
background          jobs whose exceptions must not be lost
worker_setup        a worker's options and dependencies
start_conditions    whether a worker may start agents, and on which tasks
wait_reports        says what a worker waits for, once for each wait
progress_text       the sentences of its progress lines
shutdown            stops a worker in time and hands its tasks over
finished_runs       keeps an agent's finished work for the next worker to judge
worker_checkpoints  when a worker pushes its agents' checkpoints
companion           runs a forge's reconciler beside the agents
effect_rounds       runs this device's effects beside the agents
no_change           checks the reply that a task of a routine or goal needs no change
goal_checks         runs the tests of goals: before the work, after a round, and for effects
task_sources        adds the rounds of goals and the periods of routines
worker_factory      builds those from the arguments and the target's policy
task_runner         runs one agent on one task
shared_only_tasks   finishes a task whose agent has only edited shared files
start_files         the earlier work that an attempt starts with
task_dirs           removes the directories of tasks that have ended
delivery            judges and publishes what an agent submitted
reviewers           whose turn it is to review, and the record of their failures
merge_reviewer      has the merges reviewed that kept two insertions
owed_reviews        gives the reviews and comparisons that are still owed
plans               what a worker will do by itself, for `status` and notifications
question_retries    when a failed judge or check is tried again
unjudged_tasks      when finished work that could not be judged is tried again
idle_refresh        skips a rebuild of the branches that would change nothing
background_sync     syncs quietly beside a worker, a race or a landing
branch_gate         keeps the branch tested
hook_checks         runs the commit hooks that `land` will need
target_pace         notices a target that moves faster than its tests run
claim_order         which worker gets a task that several have claimed
reservations        reserves its tasks in the ledger
tree_claims         lets only one device test each of its trees
sync_upkeep         what `waggle sync` does for the queue in place of a worker
pull_request_prompt  what an agent is told if its change becomes a pull request
revision_prompts    the prompt of a run that answers a pull request's feedback
"""
