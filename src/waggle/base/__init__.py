"""What every other package uses. It knows nothing of logs or agents.

errors        the error types, and their exit statuses
utils         general helpers
git           access to the repository and its remotes
secretscan    detects secrets in text
shared_types  plain types that both the interfaces and the coding product use
"""

from waggle import old_names

# Nearly all new code imports this package, even if its own name has not changed.
if old_names.is_old_process():
    from waggle import old_processes

    old_processes.check_import_of_new_code()
