"""The Python API, a thin interface to the commands in `waggle.interfaces.commands`.

space             `waggle.open`, `waggle.race` and the `Space` class
methods           every command as a method
references        accepts result objects wherever an id is expected
guarded_block     locks and sagas as decorators
race_handle       a race that runs in the background
function_agents   Python functions as agents
decide            takes one step of a chain from its first sample to its choice
step_request      checks its arguments, and builds its task
step_samples      records the replies of functions and endpoints
step_origins      whether recorded samples came from the agents that are given now
step_tasks        finds or adds the task of a step
step_turns        lets one of several identical calls pay for a step
step_agents       whose turn it is, and how a function is called
step_outages      the agents that a step passes over
step_models       the samples that a step takes from an endpoint
step_programs     the agents of a step that need a race
step_result       what a step returns or raises
value_types       the type of its value
error_text        rewrites command-line hints in errors as Python calls
daemon_thread     runs the sync daemon beside the program's event loop
fork_guard        prepares for a fork, and resets the child
fork_safe_sqlite  SQLite connections that a forked process can discard
"""
