"""Count the API requests that the reconciler makes while it is idle, and for each task."""
