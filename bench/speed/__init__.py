"""Speed benchmarks. Every figure is shown beside a baseline from the same run.

Each module measures one subject and returns a `Section`. `python -m bench speed` runs them all and
writes docs/benchmarks/speed.md with its plots.
"""
