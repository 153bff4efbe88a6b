"""The files with a race's settings, which later commands need for as long as its task exists.

They are stored beside the race's transcripts, but `waggle clean` keeps them.
"""

RACE_REQUEST_FILE = "asked.json"
HIDDEN_TESTS_FILE = "hidden-tests.json"
CI_STEPS_FILE = "ci-steps.json"
SETTINGS_FILES = frozenset({RACE_REQUEST_FILE, HIDDEN_TESTS_FILE, CI_STEPS_FILE})
