"""The local state that belongs to this replica.

journal            the replica's entries, durable before an append returns
wakeup             lets an append wake the sync daemon and workers
identity           the replica's key, renewed if the store is copied; the acting agent
operator_key       the key with which the operator signs decisions
invitation_secret  keeps an invitation out of child processes
quarantine         entries with suspected secrets, held until the operator reviews them
unpushed           candidates that wait for the user to push their base commits
heartbeats         agents' heartbeats, which leave no history
config             the store's settings
web_url            the URL of the running web UI
"""
