"""Commands that summarize the current state.

status          the `status` command, for people
latest_race     its line about the newest task with candidates
remotes         what it shows of each remote
task_totals     its count of the tasks in each state
prime           the `prime` command, for agents
item_sections   the items that need a person, as `prime` shows them
token_budget    truncates `prime`'s output to a number of tokens
assignments     lists the tasks that wait for their assignees
delegation      what became of the tasks that an agent added
chain_status    each chain of `decide` as one line
"""
