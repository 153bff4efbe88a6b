"""The speed benchmark, and the timing helpers and fixtures that the other benchmarks share."""
