"""Run a project's own tests on a candidate, without letting the candidate rewrite them.

Each package imports only those that are listed before it.

ecosystems/   everything specific to a language or tool; other modules query each one
changes/      what a commit changes, and which of its files are the test harness
discovery/    a project's test commands, services and CI steps
runs/         one test command in a sandbox, and its results
setup/        the dependencies and services that a commit needs
suites/       all test commands on one tree, and the baseline
verdicts/     whether a candidate completes its task
comparison/   how the candidates that pass differ
"""
