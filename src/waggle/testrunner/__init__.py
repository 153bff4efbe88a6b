"""Run a project's own tests on a candidate, without letting the candidate rewrite them.

ecosystems/          everything specific to a language or tool; other modules query each one
detect               finds a project's test command
check_trace          follows a command to the tests and linters that it runs
ci_workflows         reads the jobs of CI workflows
containers           reads the services of compose files and CI jobs
proposal             proposes the checks that the test commands leave out
service_proposal     proposes `[services]` and `[try]`
environment_errors   explains why the tests cannot run on this machine
output_parser        parses what a test command printed
settings             the commands, limits and excuses that decide how a tree is tested
application          runs a candidate's application for `waggle try`
runner               runs test commands in a sandboxed checkout
service_failures     tells a failing service from a tree that breaks it
shared_ports         keeps test runs without a private network from colliding on ports
baselines            runs the tests on the base, and compares later runs with that
baseline_check       decides whether the baseline can judge a change on this machine
recording            records test runs in the log as checks
environments         caches one environment for each set of dependencies
setup_plans          decides which setup command a commit needs
setup_inputs         finds the files that a setup command depends on
commit_files         reads the files of a commit without checking it out
dependencies         lists the packages that a commit adds
checkout             builds the commit that a test run checks out
path_classifier      separates a candidate's work from the test harness
script_deps          finds the scripts that the test commands depend on
changes              summarizes what a candidate changes
file_edits           the files that a commit changes, with their contents
stray_files          finds the backups, scratch scripts and logs in a change
agreement            measures how far the source changes of two candidates agree
file_tree            the files of a commit, read on demand
command_trace        narrows the scripts and targets to those that are really reached
mixed_trees          combines the work of one commit with the test harness of another
reporting/           makes test runners report each test case, and adds canary tests
results              test case outcomes, and their comparison with the baseline
case_store           stores each candidate's test case outcomes on this device
verdict              decides whether a candidate completes its task
gate                 performs the test runs that a verdict depends on
suite_run            the result of all test commands on one tree
suite_runner         produces and caches that result
flaky                tells flaky tests from failing ones by running them again
known_flaky          remembers on this device which tests have been flaky
selection            derives a tree's result from one full run and a run of a few test files
unrun_tests          finds edits to tests that did not run
reads                which files a command read, and what follows from that
read_observer        observes those reads through access times
visibility           decides whether the tests saw a change
protections          names the protections that are off for a command
machine_failures     finds the failures that the machine causes
build_cache          keeps the dependencies that the baseline compiled
mutation_check       detects code that fools the tests
mutated_tests        rewrites tests to expect wrong values
contenders           lists the pairs of candidates that remain to be compared
cross_tests          runs the tests that one candidate changed on another's code
call_sources         chooses the files that are searched for calls
differential         finds an input on which tied candidates disagree
untested             finds the parts of a project that no test covers
relative_paths       rebases commands and globs from a subdirectory to the repository root
command_paths        makes the paths in a command portable between devices
"""
