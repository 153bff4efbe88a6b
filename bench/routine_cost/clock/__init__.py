"""The directory that the benchmark puts in PYTHONPATH."""
