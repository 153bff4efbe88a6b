"""Benchmarks of a queue run with many tasks on one branch."""
