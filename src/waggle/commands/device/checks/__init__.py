"""The checks that `waggle doctor` runs.

A check's name is the code of its findings, and its docstring is printed when it finds no problem.

findings   the findings that checks yield, and the state of the device that they inspect
machine    git, disk space and the file system
store      the settings, journal, key and view
logs       uncommitted entries, refs, objects and clocks
leftovers  stale locks, temporary files and worktrees
presets    how the services' presets differ from the project's servers
forge      the forge's settings, the token and the label
ci_steps   the state of every step of the project's CI
client_logins  whether each installed client is logged in inside the sandbox
settings       whether the project's settings can judge a change, by running them
baseline       the findings of that run
"""
