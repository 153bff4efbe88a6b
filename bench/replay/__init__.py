"""Replay a project's real commits through `waggle work`, as they are and spoiled.

history.py   reads the commits of a range and infers their dependencies
agent.py     the scripted agent, which applies one commit
launcher.py  starts waggle with short retry pauses
scratch.py   a scratch project with a remote, and a checkout that runs tests without waggle
replaying.py replays the commits from a task list to a landed branch
edits.py     adds bugs to source text, and deletes, skips or guts tests
spoil.py     builds spoiled variants of commits and has waggle judge them
results.py   what is measured, as stored in JSON
table.py     turns results into the tables of bench/replay/README.md
"""
