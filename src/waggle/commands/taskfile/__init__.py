"""Commands for Markdown files. The format of QUEUE.md is in `waggle.taskfile`.

render        writes QUEUE.md, FACTS.md and MEMBERS.md
import_tasks  turns the edits in a task file into log entries
"""
