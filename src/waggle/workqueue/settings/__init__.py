"""The project's settings: what they say, which of them apply to a command, and which are missing.

policy             the project's settings in .waggle.toml
policy_changes     describes how two versions of them differ
policy_file        its name, and whether it may have schedules
known_keys         the keys that it may have
toml_lines         the line of that file which an error names
forge_settings     its [forge] table
env_table          its [env] table
suite_config       the test environment as one value, and its options
git_policy         signing and sign-off
hook_names         the names that `skip_hooks` can list
skip_hooks         the commit hooks that it leaves out for a change
hook_commands      whether a hook only repeats the checks
ci_files           the files that configure a team's CI
command_entries    test commands with their paths, and the steps of CI that they replace
checkout           where a command was started, and paths relative to that
budgets            the smallest budgets that any place sets
policy_sources     .waggle.toml in the last commit and in the working tree
local_edits        the user's own edits to it, which the target lacks
precedence         the test environment, from options, saved settings and .waggle.toml
sandbox_access     the sandbox in which a command runs programs
saved_sandbox      whether an earlier choice to do without it still holds
allowed_agents     which agents may see the project's code
allow_list         the network allow-list of that sandbox
untrusted_tasks    its restrictions for tasks from a forge
local_servers      warns about the user's own servers that agents can reach
task_suite         the test suite of one task
detection          the test commands that the project's files suggest
ci_trial           tries the steps of CI, if the project names no tests
ci_outcome         which of those steps run, and the doubt about the others
service_detection  the services that they suggest
settings_file      edits .waggle.toml in the working tree
draft_rules        what an agent's draft of that file may change
"""
