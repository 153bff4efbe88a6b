"""A simulation of many workers that share one git remote."""
