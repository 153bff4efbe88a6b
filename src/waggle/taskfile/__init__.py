"""The Markdown task file (QUEUE.md) that people and agents edit.

markdown   finds the items of Markdown lists
line       parses and formats the line of one task
document   parses and formats the whole file
header     the comment that identifies a file as rendered by waggle
"""
