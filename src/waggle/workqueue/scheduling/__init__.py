"""What a worker does next: which task, which agent and which start commit.

scheduler          derives the state of each task
retries            how often and how soon a task is tried again
start_order        which tasks may start now, and in which order
joining            when a second agent may attempt a running task
snapshot           the queue's state together with the branches built from it
target_queue       narrows the queue to one target
race_bases         the races that started from commits which a target lacks
reverted_races     the races that wait because a person has reverted their change
working_set        leaves settled tasks out of a refresh
question_cache     lets a worker keep the waiting questions of its last snapshot
landings           records what has landed on it
rivals             holds a task's candidates until they are compared and their dispute is settled
representatives    which candidate represents a task, as far as the log shows
rounds             counts the independent attempts at a task
usage_limits       which agents are at a usage limit
endpoint_turns     when an endpoint returns to a task on which it has failed
review_turns       which agent is asked next for a review, and when
owed_reviews       why a task waits for the reviewer, and how a person can end the wait
task_states        marks tasks as done or reopens them
task_outcomes      whether a task is done, has stopped for good, or is unfinished
status_cache       the last snapshot, stored for commands that must be fast
snapshot_basis     what a snapshot was built from, and whether it is still current
current_status     gives readers the stored status if it is current, and else a new one
offline_status     derives that without a fetch and without a write
lost_landings      which landings a target is known to have lost
landing_locks      whether a landing is under way in this clone
decision_log       explains a worker's decisions in the debug log
attempt_planner    chooses the agent for a task's next attempt
other_work         tells that agent about other tasks, and why it has to rebase
start_point        chooses the commit that an attempt starts from
checkpoint_sync    shares unfinished work with other devices
checkpoint_refs    records which remotes may have that work
contention         how rival claims on a task or a tree take turns
queue_findings     a task's finding after rebases and revisions
"""
