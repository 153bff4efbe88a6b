"""Commands for files that several devices share.

share            shares files, lists their saved versions and restores them
scan             syncs shared files before other commands run
doubt_reader     finds lines that a write may have removed, or kept, against its intent
stamps           turns stamps on and off, and removes them from files that are no longer shared
candidate_edits  applies accepted candidates' edits to shared files
claude_memory    shares Claude Code's memory
"""
