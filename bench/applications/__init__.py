"""Whether a pass can be believed on applications; see docs/benchmarks/applications.md."""
