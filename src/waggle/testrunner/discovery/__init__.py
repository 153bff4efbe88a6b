"""Find a project's test commands, services and CI steps in its files.

detect               finds a project's test command
check_trace          follows a command to the tests and linters that it runs
ci_workflows         reads the jobs of CI workflows
containers           reads the services of compose files and CI jobs
proposal             proposes the checks that the test commands leave out
service_proposal     proposes `[services]` and `[try]`
"""
