"""Commands for tasks.

add            adds tasks
edit           edits, completes and removes tasks
claims         takes, renews and releases claims
listing        lists and shows tasks
text_edits     what a new text means for runs and candidates
targets        the --onto and --base options
given_answers  the answers of a task's dependencies
output         their result types and text output
"""
