"""Run all test commands on a tree, and decide what the baseline can show.

suite_run            the result of all test commands on one tree
suite_runner         produces and caches that result
command_order        which commands test, which build for later ones, and which can be skipped
baselines            runs the tests on the base, and compares later runs with that
note_cache           how long the logs and results of a tree are kept
baseline_check       decides whether the baseline can judge a change on this machine
excuses              which failures of the target are excused on evidence
skips                which tests a run skipped, and in which files nothing ran
pass_history         remembers on this device which tests have passed on the target
clean_runs           decides whether a tree is tested without the user's ignored code
flaky                tells flaky tests from failing ones by running them again
reruns               performs those reruns
intermittent         tells a test that a change made intermittent from one that was flaky all along
suspect_runs         performs the reruns for that
interruptions        repeats a run that was killed or met a full disk
intended_failures    which tests are meant to fail on other code
known_flaky          remembers on this device which tests have been flaky on the target
selection            derives a tree's result from one full run and a run of a few test files
recording            records test runs in the log as checks
machine_failures     finds the failures that the machine causes
start_problems       tells a test that cannot start from one that fails for lack of the work
visibility           decides whether the tests saw a change
untested             finds the parts of a project that no test covers
"""
