"""Commands that connect the queue to a forge: issues in, pull requests out.

init    `forge init`, which checks the token and writes the settings
sync    `forge sync`
rounds  runs one round of the reconciler, for `forge sync` and for a worker
poller  a worker's periodic rounds, and what it reports about them
"""
