"""Whether tests try a sample of their seeds, crash points and examples, or all of them."""

import os

IS_SOAK = os.environ.get("WAGGLE_TESTS") == "soak"
"""True under `make soak`."""
