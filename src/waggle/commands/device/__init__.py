"""Commands that set up, sync and diagnose this device.

init         the `init` command, which creates the store and configures coding agents
init_result  its result type, and its text
store_setup  creates the store
draft        `init --draft`, in which an agent drafts the settings and waggle verifies them
draft_rules  what such a draft may change
sync         the `sync` command, which exchanges logs with remotes once
skip_refused gets a log past a host that refuses part of it
up           the `up` command, which runs the sync daemon
services     the `services` command, which lists services and records consent to them
doctor       the `doctor` command
checks       the checks that `doctor` runs
host_probe   tests whether a remote can host the ledger
bug          the `bug` command, which collects details for a bug report
completion   prints shell completion scripts
"""
