"""Commands for tasks.

edit     adds, edits, completes and removes tasks
claims   takes, renews and releases claims
listing  lists and shows tasks
output   their result types and text output
"""
