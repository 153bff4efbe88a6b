"""Commands that race agents on one task.

`request` reads the options and creates the task. `broker_launcher` lets sandboxed agents reach
waggle.
"""
