"""Commands for actions that must run at most once across all devices.

once             the `once` and `lock` commands
effects          lists, requests, approves and resolves effects
ledger           creates, moves and restores the ledger
request_details  the title of a request, and the answers that an approval covers
refusal          what an agent is told when it tries to cause an effect
service          connects the queue's effects to `work` and `up`
"""
