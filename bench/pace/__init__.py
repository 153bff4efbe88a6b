"""Whether agents wait for waggle; see docs/benchmarks/pace.md."""
