"""The Markdown task file (QUEUE.md) that people and agents edit.

markdown     finds the items of Markdown lists
line         parses and formats the line of one task
document     parses and formats the whole file
header       the comment that identifies a file as rendered by waggle
snapshot     stores what a rendered file showed
rows         builds the lines to render from the current tasks
diff         finds the edits in a file by comparing it with its snapshot
import_keys  finds the line that a task was imported from
queue_file   reads a file with its snapshot, and rewrites it around the user's text
"""
