"""Run one test command in a sandbox, and read its results.

settings             the commands, limits and excuses that decide how a tree is tested
runner               runs test commands in a sandboxed checkout
results              test case outcomes, and their comparison with the baseline
command_results      reads those outcomes from a command's reports or output
reporting/           makes test runners report each test case, and adds canary tests
output_parser        parses what a test command printed
environment_errors   explains why the tests cannot run on this machine
command_paths        makes the paths in a command portable between devices
shared_ports         keeps test runs without a private network from colliding on ports
build_cache          keeps the dependencies that the baseline compiled
run_cache            keeps a worker's latest runs, so that none is repeated
reads                which files a command read, and what follows from that
ignored_code         finds the code that git does not track
read_observer        observes those reads through access times
protections          names the protections that are off for a command
case_store           stores each candidate's test case outcomes on this device
missing_files        the files that a task or manifest names and a sandbox lacks
"""
