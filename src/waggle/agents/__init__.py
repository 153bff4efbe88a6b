"""Running coding agents: races, single attempts, and turning their work into candidates.

tables/         one question for each row of a table
steps/          one question that is sampled until the rule chooses
races/          races: several agents on one task
reviews/        judging a candidate, by its tests and by other agents
runs/           one run of one agent, from its sandbox to its submission
records/        the kinds of entry that runs write, with their folds and queries
logins/         the clients' logins, and how parallel runs share them
command_lines   from an agent's name or command line to its process
acp             the same for agents that use the Agent Client Protocol
client_config   the user's settings for a client, and what those refer to
acp_client      the program that drives an ACP agent
agent_prices    how each agent is priced, and whose cost cannot be counted
budget          what the agents have spent, and the share of the rest that one gets
call_function   runs a Python function as an agent
settings_files  the names of the files with a race's settings
extensions      what this package adds to the core
"""
