"""What a running worker tells its operator: health, metrics and notifications.

monitor         follows the worker's events and snapshots
metrics         its health and counters
standing_notices  the notifications about goals and routines
metrics_server  `/healthz` and `/metrics`
notifier        runs the command of `--notify`
"""
