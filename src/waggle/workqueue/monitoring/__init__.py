"""What a running worker tells its operator: health, metrics and notifications.

monitor         follows the worker's events and snapshots
metrics         its health and counters
goal_news       the notification that a goal is met
metrics_server  `/healthz` and `/metrics`
notifier        runs the command of `--notify`
"""
