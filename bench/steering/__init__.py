"""Measure the time from `waggle remark` until a running agent has restarted with the message."""
