"""Commands for the log itself.

log    shows, commits and verifies the log; releases quarantined entries
stats  counts coordination failures
"""
