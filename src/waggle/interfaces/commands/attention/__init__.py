"""The one list of what needs a person, which `status`, `prime`, the web UI and `--notify` render.

items          what an item is, and its kinds
facts          what the rules go by
reader         observes those facts
race_reader    those about races
rule           the pure function that lists the items
task_items     its rules for tasks, races and effects
device_items   its rules for this device, its agents and its data
next_actors    who acts next on each unfinished task
text           the items as `status` prints them
notifications  the notification about an item, and when it is due
outbox         sends the due ones for `waggle work --notify`

Nothing is stored: an item exists while its cause does. To add a kind, add it to `items.KINDS` and
write its rule. Every interface can show an item of any kind from its common fields.
"""
