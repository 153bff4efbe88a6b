"""The `waggle` command line, a thin interface to the commands in `waggle.commands`.

main         parses a command line, runs the command and prints its result
click_app    the same commands as a click application, for help and usage errors
completion   shell completion
chdir        `-C DIR` and WAGGLE_REPO
fast_vote    a fast path for `waggle vote`
live_table   the live progress table of a race
"""
