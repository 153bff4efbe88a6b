"""A benchmark in which real programs edit one shared MEMORY.md on two devices for an hour.

notes.py    the text, the edits to it, and the record of who wrote and deleted each line
client.py   one run of Claude Code, whose tool calls the benchmark dictates
agents.py   the turns of an agent, and the cause of each refused edit
person.py   a simulated person who uses vim, nano and sed
devices.py  two clones whose daemons synchronize the file, and what their saves show
report.py   the table, and the conditions under which a run fails
"""
