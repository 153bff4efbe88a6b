"""The project's settings, and the options that add to them.

policy           the project's settings in .waggle.toml
policy_changes   describes how two versions of them differ
policy_file      its name, and whether it may have schedules
forge_settings   its [forge] table
env_table        its [env] table
suite_config     the test environment as one value, and its options
git_policy       signing and sign-off
ci_files         the files that configure a team's CI
command_entries  test commands with their paths, and the steps of CI that they replace
"""
