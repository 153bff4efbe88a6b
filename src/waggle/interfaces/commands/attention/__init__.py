"""Connects workqueue/attention to `status`, `prime`, the web UI and `--notify`.

reader        observes the facts, and has the rules list what needs a person
forge_reader  observes what the forge and its pull requests need
text          the items as `status` prints them
outbox        sends the notifications that are due, for `waggle work --notify`
"""
