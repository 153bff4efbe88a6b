"""Commands for queue runs: planning, running, pausing, feedback and costs.

work            `work`, which runs a worker
config          its options, combined with the target's policy
departure       a worker's last push, and the retirement of an invited one
plan            `plan`, in which an agent splits a goal into tasks
plan_goal       the options that make a plan a goal
pause           `pause` and `resume`
answer          `answer`, the reply to an agent's question
remark          `remark`, which sends review comments to an agent
single_run      one attempt outside a worker, for such feedback
run_text        what those two commands print about a run without a candidate
cost            `cost`
"""
