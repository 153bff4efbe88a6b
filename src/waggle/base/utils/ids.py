"""Entry ids, replica ids and the hash chain.

An entry's id is the hash chain of its log up to that entry: h(n) = blake2b-256(h(n-1) || line(n)),
where h(0) is derived from the space and the replica. An id therefore identifies an entry *and*
everything before it in its log.
"""

from __future__ import annotations

from collections.abc import Collection
from hashlib import blake2b

from waggle.base.errors import WaggleError
from waggle.base.utils.clock import SPACE_CHARS_MAX

ID_CHARS = 64
REPLICA_CHARS = 32
PREFIX_CHARS_MIN = 4
SEEN_ID_CHARS = 12
"""The length of each id in a `seen` value, which names the writes that a reader has seen."""
DEFAULT_SPACE = "main"
WORKER_NAME_PREFIX = "worker-"
"""The prefix of every worker's name."""
"""The space used when none is specified."""
DEFAULT_LISTING_HINT = (
    "Run `waggle task list` (--all adds finished tasks), then `waggle show TASK`, to list the ids."
)
_HEX_DIGITS = frozenset("0123456789abcdef")
_SPACE_NAME_CHARS = frozenset("abcdefghijklmnopqrstuvwxyz0123456789-_")


def compute_genesis_hash(space: str, replica: str) -> str:
    """Return h(0) of a log as 64 hex digits."""
    return blake2b(f"waggle/1\0{space}\0{replica}".encode(), digest_size=32).hexdigest()


def compute_next_hash(previous: str, line: bytes) -> str:
    """Return h(n), given h(n-1) as 64 hex digits and the raw line without its newline."""
    return blake2b(bytes.fromhex(previous) + line, digest_size=32).hexdigest()


def derive_replica_id(public_key: bytes) -> str:
    """Return the replica id (32 hex digits) for a raw Ed25519 public key.

    The id is a digest of the key, so holding the private key is what identifies a replica.
    """
    return blake2b(b"waggle replica\0" + public_key, digest_size=16).hexdigest()


def get_writer_replica(writer: str) -> str:
    """Return the replica id of a writer, which has the form `replica/agent`."""
    return writer.partition("/")[0]


def get_writer_name(writer: str) -> str:
    """Return the agent name of a writer, which has the form `replica/agent`."""
    return writer.partition("/")[2]


def is_hex(text: str, length: int) -> bool:
    return len(text) == length and _HEX_DIGITS.issuperset(text)


def is_entry_id(text: str) -> bool:
    return is_hex(text, ID_CHARS)


def is_replica_id(text: str) -> bool:
    return is_hex(text, REPLICA_CHARS)


def validate_space_name(name: str) -> str:
    """Return `name` if it is safe to use in file and ref names, or raise `invalid`."""
    if (
        not 0 < len(name) <= SPACE_CHARS_MAX
        or not _SPACE_NAME_CHARS.issuperset(name)
        or name[0] in "-_"
    ):
        raise WaggleError(
            "invalid",
            f"{name!r} is not a valid space name",
            f"Use 1 to {SPACE_CHARS_MAX} characters from a-z, 0-9, '-' and '_', starting with a "
            "letter or digit.",
        )
    return name


def normalize_id_prefix(text: str) -> str:
    """Return an abbreviated id in lower case, or raise `invalid` if it is malformed."""
    prefix = text.lower()
    if not PREFIX_CHARS_MIN <= len(prefix) <= ID_CHARS or not _HEX_DIGITS.issuperset(prefix):
        raise WaggleError(
            "invalid",
            f"{text!r} is not a valid id",
            f"Use at least {PREFIX_CHARS_MIN} hex digits of the id, as shown by "
            "`waggle task list`.",
        )
    return prefix


def require_unique_match(
    prefix: str, matches: Collection[str], noun: str, listing_hint: str = DEFAULT_LISTING_HINT
) -> str:
    """Return the only match of an abbreviated id, or raise `not_found` or `ambiguous`.

    `listing_hint` tells the user how to list the full ids.
    """
    if len(matches) == 1:
        return next(iter(matches))
    if not matches:
        raise WaggleError(
            "not_found", f"no {noun} has an id that starts with {prefix}", listing_hint
        )
    examples = ", ".join(match[: len(prefix) + 4] for match in sorted(matches)[:5])
    raise WaggleError(
        "ambiguous",
        f"{prefix} matches more than one {noun}: {examples}",
        "Use more digits of the id.",
    )
