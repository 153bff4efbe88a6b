"""Find a project's test commands, services and CI steps in its files.

detect               finds a project's test command
check_trace          follows a command to the tests and linters that it runs
ci_workflows         lists the steps of CI, including those that it cannot read
ci_conditions        says why CI may not require a step, such as a manual one
step_matching        decides whether a step checks nothing, or a command runs it
ci_coverage          gives each step its state and its `[skipped]` keys
compose_files        reads compose files with their includes, and names what it leaves out
containers           reads the services of compose files and CI jobs
proposal             proposes the checks that the test commands leave out
service_proposal     proposes `[services]`
"""
