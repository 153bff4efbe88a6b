"""Measure whether the first race succeeds in public projects that waggle has never seen."""
