"""The one list of what needs a person, and the rules that build it.

items               what an item is, and its kinds
facts               what the rules go by
race_reader         observes the facts about races
task_reader         observes which tasks are stopped or have lost a dependency
decision_reader     observes the yeses that a no blocks, and the noes that came too late
queue_notices       tasks on hold, and devices with an older version
summary_shapes      the summary of a queue
unreviewed_changes  the changes in it that no reviewer has seen
rule                the pure function that lists the items
task_items          its rules for tasks, races and effects
device_items        its rules for this device, its agents and its data
conflict_items      its rules for writers that disagree
decision_items      its rules for decisions that have crossed between devices
worker_states       whether each worker is alive, and the rule for one that is lost
forge_items         its rules for the forge, pull requests and refused landings
forge_waits         what this clone's rounds with the forge have left to a person
inbox_rule          which items have a row of their own in the inbox
next_actors         who acts next on each unfinished task
notifications       the notification about an item, and when it is due
sightings           when this device has seen each item come and go

Nothing is stored: an item exists while its cause does. To add a kind, add it to `items.KINDS` and
write its rule. Every interface can show an item of any kind from its common fields.
"""
