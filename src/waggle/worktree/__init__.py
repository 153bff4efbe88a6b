"""Work trees: the folders of runs, and the user's own files.

folders    a run's folder, with a repository of its own; homes: its agent's home folder
reading    what somebody did in a work tree
commits    commits that agents make, written neutrally and read as they are
messages   the messages of an agent's own commits; hooks: where the user's commit hooks are
lfs        what git LFS keeps apart from commits
change     what a candidate changes, and what the user's own tools would obey of it
apply      a result into the user's files, whole or not at all (exchange); applied: out again
witness    what else happened to the user's repository meanwhile
inner      copies of the project within its own tree; earlier: folders that earlier versions made
"""
