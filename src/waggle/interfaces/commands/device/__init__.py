"""Commands that set up, sync and diagnose this device.

init         the `init` command, which creates the store and configures coding agents
init_result  its result type, and its text
store_setup  creates the store for the caller
draft        `init --draft`, in which an agent drafts the settings and waggle verifies them
sync         the `sync` command, which exchanges logs with remotes once
remote_question  has a person choose the log's remote
after_write  says that a person's write is only on this device, or syncs
skip_refused `sync --skip-refused`, and its text
up           the `up` command, which runs the sync daemon
routine_thread  the thread in which `up` keeps routines
services     the `services` command, which lists services and records consent to them
doctor       the `doctor` command
bug          the `bug` command, which collects details for a bug report
completion   prints shell completion scripts
"""
