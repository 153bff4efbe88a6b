"""Commands for files that several devices share.

share            shares files, lists their saved versions and restores them
scan             syncs shared files before other commands run
candidate_edits  records a candidate's edits to shared files
claude_memory    shares Claude Code's memory
"""
