"""What can be known about `.waggle.toml` without loading its parser."""

from waggle.base import shared_types

POLICY_FILE = shared_types.POLICY_FILE


def may_have_schedules(data: bytes) -> bool:
    """Return whether a policy file with this content may define a routine."""
    return b"schedules" in data.replace(b"\0", b"")  # UTF-16 has a NUL next to each letter
