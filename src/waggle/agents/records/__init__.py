"""The kinds of entry that agents' runs write, with their folds and queries.

runs             agents' attempts and their checkpoints
run_entries      the entry kinds of those attempts and checkpoints
rival_runs       when the other attempts at a task ran
file_drafts      the edits that a run has made to shared files so far
remarks          review comments that sent candidates back
steering         messages to running agents, and requests that they stop
agent_questions  agents' questions to the operator, and the answers
denials          the hosts that a worker's programs could not reach
costs            what agents cost
query_costs      the costs and failures of planning and judging queries
budget_windows   the rule by which all devices agree on the window of the daily budget
charges          the windows, shares and list prices of runs and queries
"""
