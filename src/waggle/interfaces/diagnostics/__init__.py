"""The checks that `waggle doctor` runs, and that verify the settings which an agent drafts.

The checks repair nothing, and write only what test runs record. Each one is a function that yields
findings. No suggested step destroys data; at most it moves a file away. The sandbox checks start
the user's own programs, but only in copies of the project.

findings       the findings that checks yield, and the state of the device that they inspect
device         selects and runs the checks in the next four modules
machine        git, disk space and the file system
store          the settings, journal, key and view
logs           uncommitted entries, refs, objects and clocks
leftovers      stale locks, temporary files and worktrees
remotes        which refs each remote accepts, and how much of the log it has
ledger_host    whether a remote can host the ledger
forge          the forge's settings, the token and the label
protection     what the sandbox protects on this machine
client_logins  whether each installed client is logged in inside the sandbox
connected_clients  whether a client's own settings still lead to this repository
settings       whether the project's settings can judge a change, by running them
routines       when each schedule runs next, and whether anyone does its tasks
baseline       the findings of that run
ci_steps       the state of every step of the project's CI
presets        how the services' presets differ from the project's servers
trial_history  the results, setups and logs that one draft leaves for the next
draft_feedback  what an agent is told about the steps of CI and about its draft
draft_rounds   whether it gets another round
drafts         checks a draft, and writes each round's prompt
"""
