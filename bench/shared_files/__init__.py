"""A benchmark in which real programs edit one shared MEMORY.md on two devices for an hour.

notes.py    the text, the edits to it, and the record of who wrote and deleted each line
agents.py   Claude Code on a scripted model that reads, waits and writes
person.py   a simulated person who uses vim, nano and sed
devices.py  two clones whose daemons synchronize the file, and what their saves show
"""
