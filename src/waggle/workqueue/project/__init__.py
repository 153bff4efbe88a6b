"""The user's project: which of its settings apply to a command, and which ones it lacks.

checkout           where a command was started, and paths relative to that
policy_sources     .waggle.toml in the last commit and in the working tree
precedence         the test environment, from options, saved settings and .waggle.toml
sandbox_access     the sandbox in which a command runs programs
allow_list         the network allow-list of that sandbox
local_servers      warns about the user's own servers that agents can reach
task_suite         the test suite of one task
detection          the test commands that the project's files suggest
service_detection  the services that they suggest
settings_file      edits .waggle.toml in the working tree
draft_rules        what an agent's draft of that file may change
"""
