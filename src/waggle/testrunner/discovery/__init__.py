"""Find a project's test commands, services and CI steps in its files.

detect               finds a project's test command
check_trace          follows a command to the tests and linters that it runs
ci_workflows         lists the steps of CI, including those that it cannot read
ci_conditions        says why CI may not require a step, such as a manual one
ci_purposes          tells checks from deployments and bots, for summaries
step_matching        decides whether a step checks nothing, or a command runs it
ci_coverage          gives each step its state, its keys and its fingerprint
compose_files        reads compose files with their includes, and names what it leaves out
containers           reads the services of compose files and CI jobs
same_suite           decides whether one command runs the tests of another
proposal             proposes the checks that the test commands leave out
ci_plan              chooses what to try for each step, if the project names no tests
service_proposal     proposes `[services]`
"""
