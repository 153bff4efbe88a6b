"""Quarantine for entries with suspected secrets, which stay out of the log until reviewed.

Each entry is stored with its findings as a commit under a private ref, which is never pushed.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

import msgspec
from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.git.commit_objects import encode_commit
from waggle.base.git.private_refs import delete_private_ref, format_private_ref, list_private_refs
from waggle.base.secretscan.scanner import SecretFinding
from waggle.base.utils.ids import require_unique_match
from waggle.base.utils.parsing import decode_json
from waggle.core.log.format.segment import CONTENT_DIR, format_commit_identity
from waggle.core.log.journal.journal import PendingLine

if TYPE_CHECKING:
    from waggle.base.git.repo import Repo

_DRAFT_FILE = "draft.json"
_SHOWN_FINDINGS_MAX = 5


class QuarantinedContent(Struct, frozen=True, kw_only=True):
    """A quarantined line without its timestamp, with its key, attachments and findings."""

    encoded: str
    key: str | None
    paths: list[str]
    commits: list[str]
    findings: list[SecretFinding]


class QuarantinedEntry(Struct, frozen=True, kw_only=True):
    """A quarantined entry and the id of the commit that stores it."""

    id: str
    draft: QuarantinedContent


def quarantine_entry(
    objects: Repo,
    space: str,
    pending: PendingLine,
    findings: Sequence[SecretFinding],
    replica: str,
    wall_ms: int,
) -> str:
    """Store an entry under a private ref and return the id of its commit."""
    draft = QuarantinedContent(
        encoded=pending.encoded.decode(),
        key=pending.key,
        paths=[*pending.content],
        commits=list(pending.commits),
        findings=list(findings),
    )
    files = {f"{CONTENT_DIR}/{path}": data for path, data in pending.content.items()}
    files[_DRAFT_FILE] = msgspec.json.encode(draft)
    commit = encode_commit(
        tree=objects.write_tree(files),
        parents=pending.commits,
        author=format_commit_identity(replica, wall_ms // 1000),
        text="waggle: quarantined entry with a suspected secret\n",
    )
    oid = objects.write_commit(commit)
    objects.fsync_objects()
    objects.refs.set_ref(format_private_ref("held", space, oid), oid)
    return oid


def list_quarantined(objects: Repo, space: str) -> list[QuarantinedEntry]:
    """Return the quarantined entries, sorted by id."""
    oids = list_private_refs(objects.refs, "held", space).values()
    return [
        QuarantinedEntry(
            id=oid,
            draft=decode_json(objects.read_file(oid, _DRAFT_FILE), QuarantinedContent),
        )
        for oid in sorted(oids)
    ]


_LISTING_HINT = (
    "To list the entries that are held because they may contain a secret, run `waggle held`. To "
    "release a claimed task, use `waggle task release`."
)


def load_quarantined(objects: Repo, space: str, prefix: str) -> tuple[str, PendingLine]:
    """Return a quarantined entry's id and line, or raise `not_found` or `ambiguous`."""
    drafts = {entry.id: entry.draft for entry in list_quarantined(objects, space)}
    matches = [oid for oid in drafts if oid.startswith(prefix)]
    oid = require_unique_match(prefix, matches, "quarantined entry", _LISTING_HINT)
    draft = drafts[oid]
    content = {path: objects.read_file(oid, f"{CONTENT_DIR}/{path}") for path in draft.paths}
    pending = PendingLine(
        draft.encoded.encode(),
        key=draft.key or f"released/{oid}",
        content=content,
        commits=draft.commits,
    )
    return oid, pending


def delete_quarantined(objects: Repo, space: str, oid: str) -> None:
    """Remove a released entry from quarantine. Its commit remains until git prunes it."""
    delete_private_ref(objects.refs, format_private_ref("held", space, oid))


def make_suspected_secret_error(oid: str, findings: Sequence[SecretFinding]) -> WaggleError:
    """Return the error that reports where suspected secrets are, without revealing them."""
    shown = findings[:_SHOWN_FINDINGS_MAX]
    locations = "; ".join(
        f"{finding.place}:{finding.line} looks like {finding.rule}" for finding in shown
    )
    if len(findings) > len(shown):
        locations += f" and {len(findings) - len(shown)} more"
    return WaggleError(
        "held",
        f"this was not added to waggle's log, because it may contain a secret: {locations}. It is "
        f"quarantined as {oid[:12]}, which means that it stays on this device and is not synced",
        "Remove the secret and try again. If it is not a secret, the person in charge (the "
        f"operator) can add it to the log with `waggle release {oid[:12]}`.",
    )
