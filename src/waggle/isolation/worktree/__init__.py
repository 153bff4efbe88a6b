"""Working trees: the directories of runs, and the user's own files.

run_dirs        a run's directory, with its own repository
run_refs        the branches of that repository
run_index       its index, with the conflicts of a rebase
agent_home      safe access to an agent's home directory
capture         captures the changes in a working tree
provided_files  keeps what waggle has put into a run out of those changes
index_spelling  captures renames that change only the case of a name
commits         creates and reads the commits that hold agents' work
messages        the messages of an agent's own commits
hooks           locates the user's commit hooks
tracked_hooks   tells those that the repository tracks from personal ones
husky           finds the user's start-up files for husky
filters         keeps the user's git filters from running an agent's files
lfs             files that Git LFS stores outside commits
partial_clones  files that a sparse, partial clone has not downloaded
diff            a candidate's changes, and which of them the user's tools would execute
apply           applies a candidate to the user's files
case_renames    applies renames that change only the case of a name
atomic_replace  replaces a set of files, either all or none
undo_log        records what was applied, so that it can be undone
undo            undoes it in the user's files
unstaging       undoes it in git's index
change_monitor  detects other changes to the user's repository during a race
nested_repos    copies of the project inside its own tree
legacy_layout   run directories created by earlier versions
lfs_upload      uploads the Git LFS content of candidates
"""
