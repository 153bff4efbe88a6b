"""Measure what each sandbox backend costs: per run, and in a race with a large node_modules."""
