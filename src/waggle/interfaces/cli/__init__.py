"""The `waggle` command line, a thin interface to the commands in `waggle.interfaces.commands`.

main           parses a command line, runs the command and prints its result
click_app      the commands as a click application
help_topics    the command overview and the topics of `waggle help`
completion     shell completion
chdir          `-C DIR` and WAGGLE_REPO
verbose        the debug log of `--verbose`
pager          colors and pages diffs
qr_code        QR codes for the terminal
effect_runner  the detached process that runs the command of `waggle once`
live_table     the live progress table of a race
"""
