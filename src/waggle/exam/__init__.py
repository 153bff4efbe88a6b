"""Exams: a project's own tests, run on a candidate that cannot have written them.

ecosystems/      all that is known of languages and their tools; the rest asks each of them
project          how a project is tested; blockers: why it is not; output: what was printed
exam             the tests on a candidate, recorded as checks
environments     one environment for each set of dependencies; setup_plans: what to run for it
setup_inputs     the files that a set-up command depends on; commit_files: reads them
dependencies     the packages that a commit adds
layout           what it is laid out from; work, test_scripts: what is whose
changes          what a candidate changes; file_tree: the files of a commit, read on demand
command_trace    the scripts and targets that the test commands really reach
mixed_trees      commits with the work of one commit and the test harness of another
reporting/       how test runners tell of single tests, and prove that they can; results compares
single_tests     how they ended on each result, as far as this device saw it
verdict          whether a candidate does its task; gate: runs the tests that this depends on
suite_run        the result of all commands on one tree; suite_runner: produces and caches it
mutation_check   whether code fools the tests from inside
final_checks     what whoever would lead still has to pass; mutated_tests: tests with other values
asking           the one question between equal results, over inputs that tests show
untested         which part of a project no test reaches
typed            a command as somebody typed it; portable: as other devices can run it
"""
