"""Commands and effects that run at most once across all devices."""
