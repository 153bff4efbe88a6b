"""Task files: the QUEUE.md that waggle renders, and the lists and exports that it imports.

importer      imports a file of any format, or previews the import
source        reads a file or directory
encoding      decodes its bytes
limits        the limits on its size and nesting
file_errors   the errors about a whole file, to which the importer adds its path
writer        appends the entries of an import
proposal      the task file that an agent proposes for a goal
set_import    adds a whole list at once, for a round of a goal or a period of a routine

Files that waggle did not render, which it leaves unchanged:

formats       one reader for each format
history       what earlier imports said about each task
matching      pairs items with the tasks of earlier imports
work_units    joins test-first steps with their implementations, and finds epics
ordering      resolves dependencies
list_plan     decides what to add, edit and remove
item_warnings flags the items of a preview that may not be meant as work
line_keys     names lines equally on every device, for the keys of effects
list_import   writes those changes

QUEUE.md:

markdown      finds the items of Markdown lists
titles        tells an item's title from the description below it
headings      what headings such as Done say about the items below them
line          parses and formats the line of one task
tag_spellings other spellings of tags, and what only looks like one
term_tags     the tags for a question's terms, such as its lead
document      parses and formats the whole file
header        the comment that identifies a file as rendered by waggle
snapshot      stores what a rendered file showed
rows          builds the lines to render from the current tasks
diff          finds the edits in a file by comparing it with its snapshot
import_keys   finds the line that a task was imported from
queue_file    reads a file with its snapshot, and rewrites it around the user's text
queue_import  writes the edits
"""
