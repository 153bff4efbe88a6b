"""Commands that combine candidates and land the integration branch.

land               `next` and `land`
landed             the result of `land`, and its text
combine            `combine`, which merges two candidates
output             result types and text for the integration branch
risky_changes      names the high-risk changes that have landed
suites             the queue's test commands, for the commands that run them
background_sync    connects the background sync to a command
"""
