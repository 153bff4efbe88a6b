"""The Python API, a thin interface to the commands in `waggle.interfaces.commands`.

space             `waggle.open` and the `Space` class
methods           every command as a method
contexts          the context of a call, and the logging of its events
references        accepts result objects wherever an id is expected
guarded_block     locks and sagas as decorators
effects_after     `once` and `saga` for an effect that acts on the answers of steps
race_calls        `waggle.race` and `waggle.start_race`
race_handle       a race that runs in the background
function_agents   Python functions as agents
step_options      what `decide` and `decide_rows` pass on to a race
table_calls       the arguments and the typed rows of `decide_rows`
error_text        rewrites command-line hints in errors as Python calls
daemon_thread     runs the sync daemon beside the program's event loop
log_exchange      the fetch at the start of `async with`, and the send at its end
fork_guard        prepares for a fork, and resets the child
fork_safe_sqlite  SQLite connections that a forked process can discard
"""
