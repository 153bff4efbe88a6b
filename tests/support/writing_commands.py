"""The commands that append to the log."""

from __future__ import annotations

WRITES = (
    "race", "task add", "task edit", "task take", "task release", "task done", "task remove",
    "publish", "vote", "check", "question", "ruling", "checkpoint", "release", "ask",
    "members trust", "members distrust", "members admit", "join", "beat", "leave",
    "members retire", "effects approve",
    "fact add", "fact retract", "fact import", "import", "plan", "combine", "remark", "answer",
    "approve", "reject", "pause", "resume", "files restore", "stop",
)  # fmt: skip
