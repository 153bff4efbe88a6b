"""Describe what a commit changes, and separate its work from the test harness.

path_classifier      separates a candidate's work from the test harness
relative_paths       rebases commands and globs from a subdirectory to the repository root
script_deps          finds the scripts that the test commands depend on
checkout             builds the commit that a test run checks out
file_tree            the files of a commit, read on demand
commit_files         reads the files of a commit without checking it out
commit_project       a project as one commit has it, for the code that detects its checks
file_edits           the files that a commit changes, with their contents
stray_files          finds the backups, scratch scripts and logs in a change
generated_files      finds the files in a change that a program wrote
command_trace        narrows the scripts and targets to those that are really reached
judging_files        finds the files by which a goal's test judges, whatever they contain
summary              summarizes what a candidate changes
mixed_trees          combines the work of one commit with the test harness of another
dependencies         lists the packages that a commit adds
mutated_tests        rewrites tests to expect wrong values
"""
