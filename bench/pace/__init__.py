"""Whether agents wait for waggle; see bench/pace/README.md."""
