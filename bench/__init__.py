"""Benchmarks. Each prints the figures that the documentation quotes and how to reproduce them."""
