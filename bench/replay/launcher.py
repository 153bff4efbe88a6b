"""Start waggle with its waiting times scaled to scripted agents, which take a second.

python -P launcher.py ATTEMPTS work ...

ATTEMPTS is the number of attempts per task, or 0 for waggle's default.
"""

from __future__ import annotations

import sys

from waggle.workqueue.integration import loader
from waggle.workqueue.scheduling import retries

SPEEDUP = 30


def shorten_pauses(attempts: int = 0) -> None:
    """Shorten retry pauses, and stop treating a quick failure as a usage limit."""
    overrides = [
        (
            retries,
            "RETRY_DELAYS_MS",
            tuple(pause // SPEEDUP for pause in retries.RETRY_DELAYS_MS),
        ),
        (retries, "ATTEMPTS_MAX", attempts or retries.ATTEMPTS_MAX),
        (loader, "EARLY_EXIT_MS", 0),
    ]
    for module, name, value in overrides:
        assert hasattr(module, name), f"{module.__name__}.{name} no longer exists"
        setattr(module, name, value)


if __name__ == "__main__":
    from waggle.__main__ import main

    shorten_pauses(int(sys.argv.pop(1)))
    sys.argv[0] = "waggle"
    main()
