"""Many tasks, many devices, one tested branch.

worker        takes tasks and lands what comes of them; schedule: its decisions, all pure
worker_setup  what a worker is started with; task_states: marks tasks done or open again
model         what the log says of tasks and results; reading: reads it; picture: with the branch
planning      who tries a task next; attempts: one agent at it; handover: half-done work
branch        which results count, in which order; laying: them on one another; target: under them
doubles       tasks that several devices made of one line
tending       keeps the branch tested; testing: its tests; last_look: what the last look showed
merging       overlapping changes, merged by git; insertions at the same place are both kept
differences   what differs between commits, many at once; tree_reader: looks up paths in them
delivery      judges and publishes what an agent submitted; start_point: where an attempt starts
merge_order   which candidate is merged next; blame: failures that keep one off the branch
refs          the local branches waggle/next and waggle/review
policy        what the project asks for in .waggle.toml
commit_message  the agent's message with waggle's trailers
commit_hooks  runs the user's hooks in the sandbox; git_policy: signing and sign-off
landing       signs what leaves the branch and moves the target; pull_request_branch: `land --as`
clearing      takes away folders that nobody needs any more
"""
