"""Ordinary files that several devices share. Changes are saved to the log and written back.

known_versions.py  the versions that each file had here, in `files.db` (not disposable)
merged_text.py     the text that results from all saves of a file
wanted_text.py     that text as it should be on this disk, with its stamp and its secret lines
removals.py        saves that removed lines on a guess, or most of a file
notices.py         what the user is told about a write that was not taken as written
history.py         what each save changed, and lines that were edited concurrently
path_rules.py      which paths may be shared
disk.py            reads files without changing access times, and never overwrites them
reader.py          detects each new version of a file, and whether the last one was read
syscalls.py        system calls that Python lacks: atomic exchange and exclusive renaming
notifier.py        waits for changes in directories
synchronizer.py    one pass over all files: saves local changes and writes incoming ones
secret_lines.py    lines that stay on this device
shared_lines.py    the lines of all shared files, for a search
watcher.py         synchronizes as soon as a file changes, alongside the sync daemon
textmerge          merges concurrent edits of a text, as pure functions
doubts             the writes whose intent waggle could not know
"""
