"""Start waggle with one attempt for each task, and with pauses that suit scripted agents.

python -P launcher.py work ...
"""

from __future__ import annotations

import sys

from waggle.workqueue.integration import loader
from waggle.workqueue.scheduling import retries

SPEEDUP = 30


def limit_retries() -> None:
    """Allow one attempt, shorten pauses, and stop treating a quick failure as a usage limit."""
    overrides = [
        (
            retries,
            "RETRY_DELAYS_MS",
            tuple(pause // SPEEDUP for pause in retries.RETRY_DELAYS_MS),
        ),
        (retries, "ATTEMPTS_MAX", 1),
        (loader, "EARLY_EXIT_MS", 0),
    ]
    for module, name, value in overrides:
        assert hasattr(module, name), f"{module.__name__}.{name} no longer exists"
        setattr(module, name, value)


if __name__ == "__main__":
    from waggle.__main__ import main

    limit_retries()
    sys.argv[0] = "waggle"
    main()
