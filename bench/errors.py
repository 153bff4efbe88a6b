"""The error that ends a benchmark without a result."""


class BenchmarkError(Exception):
    """The benchmark cannot measure; the message says why."""
