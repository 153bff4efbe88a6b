"""A ledger on a git remote, or in this repository. It needs no server.

The ledger is one ref, and each write is a signed commit on its tip. The commit is pushed on the
condition that the ref still points to that tip (`--force-with-lease`), which the host checks under
its lock. Whatever git or the host reports, the state of the ref afterwards decides the outcome:

    its history contains the commit  the write succeeded
    it advanced without the commit   the write can never succeed, as the ref never moves back
    it has not moved                 the same commit is pushed again until the timeout

Every writer verifies the commit that it builds on. The tip, signed by a trusted device, therefore
vouches for all its ancestors, provided that it descends from the last tip that this device saw.
"""

from __future__ import annotations

import os
import shlex
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from typing import NoReturn
from weakref import WeakKeyDictionary

import msgspec
from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.git import transport
from waggle.base.git.commit_objects import encode_commit
from waggle.base.git.private_refs import format_private_ref
from waggle.base.git.remote import Remote
from waggle.base.git.remote_errors import (
    FailureKind,
    RemoteProblem,
    classify_remote_failure,
    redact_credentials,
)
from waggle.base.git.repo import BLOB_MODE, TREE_MODE, TreeEntries, encode_tree, parse_tree
from waggle.base.git.subprocess_git import SEGMENT_OBJECT_BYTES_MAX, Git, MissingObjectError
from waggle.base.utils.process import ProcessResult
from waggle.base.utils.sqlite import hold_lock
from waggle.core.ledger.base import (
    LOCAL_ADDRESS,
    ConflictResolver,
    Ledger,
    WriteConflictError,
    make_closed_address_reuse_error,
    make_missing_error,
    make_moved_error,
    make_no_response_error,
    make_other_location_error,
    make_unnamed_error,
)
from waggle.core.ledger.git_layout import (
    METADATA_FILE,
    LedgerMetadata,
    hash_key_to_path,
    read_metadata,
)
from waggle.core.log.format.segment import add_commit_signature, format_commit_identity
from waggle.core.log.format.sshsig import sign_message
from waggle.core.log.space import LocalSpace
from waggle.core.log.storage.segments import get_commit_signer
from waggle.core.log.view import trust

REFS = "refs/waggle-ledger"
VALUE_BYTES_MAX = 256 * 1024
TIMEOUT_S = 60.0
SHORT_TIMEOUT_S = 10.0
"""The timeout under `use_short_timeout`, which is enough to push a few hundred bytes."""
REFUSALS: frozenset[FailureKind] = frozenset({"denied", "readonly", "layout", "full", "shallow"})
"""The kinds of failure that mean that nothing was written and that retrying will not help."""
BACKOFF_S_MAX = 2.0
"""The longest delay between two tries of a write."""


class _Shard(Struct, frozen=True):
    tree: str
    values: Mapping[str, bytes]


_READ_SHARDS: WeakKeyDictionary[LocalSpace, dict[str, dict[bytes, _Shard]]] = WeakKeyDictionary()
"""The directories of each ledger as an open space last read them. A write changes only one."""


class GitLedger(Ledger):
    """A space's ledger on a git remote."""

    def __init__(
        self,
        space: LocalSpace,
        remote: Remote,
        location: str,
        *,
        accepted_location: str,
        poll_interval_s: float,
        name: str = "",
        on_found: Callable[[GitLedger], None] | None = None,
    ) -> None:
        """Open the ledger on `remote`, which currently points to `location`.

        That must be `accepted_location` or, if that is empty, where the ledger was created. `name`
        selects a separate ledger that waggle keeps for a purpose of its own. If nobody has named
        `remote`, `on_found` is called once the ledger there has passed verification.
        """
        self.address = remote.name
        if remote.cache_key.startswith("url-"):
            self.address = remote.location
        self.poll_interval_s = poll_interval_s
        self._space = space
        self._remote = remote
        self.location = location
        self._accepted_location = accepted_location
        self._on_found = on_found
        self._now_ms = space.runtime.now_ms
        self._timeout_s = TIMEOUT_S
        ref_prefix = REFS
        if remote.prefix.startswith("refs/heads/"):
            ref_prefix = "refs/heads/waggle-ledger"
        ref_parts = [space.name, remote.cache_key]
        if name:
            ref_prefix += f"-{name}"
            ref_parts.append(name)
        self.ref = f"{ref_prefix}/{space.name}"
        self._verified_ref = format_private_ref("ledger", *ref_parts)
        self._fetched_ref = format_private_ref("ledger", *ref_parts, "there")
        common_dir = space.repository.common_dir
        self._git = Git(common_dir, environ=transport.build_noninteractive_env(os.environ))

    # --- reading ----------------------------------------------------------------------------------

    @contextmanager
    def use_short_timeout(self) -> Iterator[None]:
        """Give up on an unresponsive host sooner within this context."""
        self._timeout_s = SHORT_TIMEOUT_S
        try:
            yield
        finally:
            self._timeout_s = TIMEOUT_S

    def get(self, key: str) -> bytes | None:
        """Return the value of `key` as of this device's last fetch."""
        return self._read_value(self.get_verified_tip(), key)

    def fetch_values(self, prefix: str) -> Mapping[str, bytes]:
        """Fetch the ledger and return all values whose keys start with `prefix`."""
        with self._lock_locally():
            tip = self._fetch_verified_tip()
        return {key: value for key, value in self.iter_values(tip) if key.startswith(prefix)}

    def fetch_value(self, key: str) -> bytes | None:
        """Fetch the ledger and return the value of `key`, without reading the others."""
        with self._lock_locally():
            tip = self._fetch_verified_tip()
        return self._read_value(tip, key)

    def get_cached_values(self, prefix: str) -> Mapping[str, bytes]:
        """Return the values whose keys start with `prefix`, as of this device's last fetch."""
        return {
            key: value
            for key, value in self.iter_values(self.get_verified_tip())
            if key.startswith(prefix)
        }

    def get_verified_tip(self) -> str | None:
        """Return the newest locally verified commit, or None if absent or closed.

        The successor of a closed ledger is a different ledger with its own history.
        """
        tip = self.get_copy_tip()
        if tip is None or read_metadata(self._space, tip).closed:
            return None
        return tip

    def has_local_copy(self) -> bool:
        """Return whether this device has ever verified the ledger, which may be closed by now."""
        return self.get_copy_tip() is not None

    def get_copy_tip(self) -> str | None:
        """Return the newest locally verified commit, even if it closed the ledger."""
        return self._space.objects.refs.get(self._verified_ref)

    def fetch_unverified_tip(self) -> str | None:
        """Return the commit that the remote has, or None if there is no ledger."""
        with self._lock_locally():
            return self._fetch_tip()

    def get_expected_location(self) -> str:
        """Return the accepted location, or else where this device's copy was created."""
        tip = self.get_verified_tip()
        created_at = read_metadata(self._space, tip).at if tip else self.location
        return self._accepted_location or created_at

    def find_url(self) -> str:
        """Return the URL without credentials if the address is a remote's name, or else ""."""
        return redact_credentials(self._space.objects.git.find_remote_url(self.address) or "")

    def exists_locally(self) -> bool:
        """Return whether the ledger's ref exists in this repository."""
        return self._space.objects.refs.get(self.ref) is not None

    def _read_value(self, tip: str | None, key: str) -> bytes | None:
        if tip is None:
            return None
        directory, name = hash_key_to_path(key)
        objects = self._space.objects
        root = self._read_root_tree(tip)
        if directory not in root:
            return None
        tree_entry = parse_tree(objects.read_bytes(root[directory][1])).get(name)
        if tree_entry is None:
            return None
        _, _, value = objects.read_bytes(tree_entry[1], VALUE_BYTES_MAX).partition(b"\n")
        return value

    def iter_values(self, tip: str | None) -> Iterator[tuple[str, bytes]]:
        """Yield the keys and values in the commit `tip`, without verifying it."""
        if tip is None:
            return
        shards = _READ_SHARDS.setdefault(self._space, {}).setdefault(self._verified_ref, {})
        for name, (mode, tree) in self._read_root_tree(tip).items():
            if mode != TREE_MODE:
                continue
            shard = shards.get(name)
            if shard is None or shard.tree != tree:
                shard = shards[name] = self._read_shard(tree)
            yield from shard.values.items()

    def _read_shard(self, tree: str) -> _Shard:
        objects = self._space.objects
        values = {}
        for _, file in parse_tree(objects.read_bytes(tree)).values():
            key, _, value = objects.read_bytes(file, VALUE_BYTES_MAX).partition(b"\n")
            values[key.decode()] = value
        return _Shard(tree, values)

    def _read_root_tree(self, tip: str) -> TreeEntries:
        objects = self._space.objects
        commit = objects.read_bytes(tip, SEGMENT_OBJECT_BYTES_MAX)
        tree = commit[5:45].decode()  # a commit starts with "tree " and the tree's id
        return parse_tree(objects.read_bytes(tree))

    # --- writing ----------------------------------------------------------------------------------

    def put(self, key: str, value: bytes, expected: bytes | None) -> None:
        """Set `key` on the remote by compare-and-swap."""
        with self._lock_locally():
            tip = self.get_verified_tip()
            if tip is None:
                tip = self._fetch_verified_tip()
            else:  # the remote's address may have changed since
                self._confirm_address(read_metadata(self._space, tip))
            deadline_ms = self._compute_deadline_ms()
            backoff_s = 0.0
            while True:
                current = self._read_value(tip, key)
                if tip and current != expected:
                    self._save_verified_tip(tip)
                if current == value:
                    return  # an earlier try succeeded
                if current != expected:
                    raise WriteConflictError(current)
                commit = self._create_commit(_list_parents(tip), {key: value})
                started_ms = self._now_ms()
                new_tip = self._push_until_settled(commit, tip, deadline_ms)
                if new_tip is None:
                    return
                tip = new_tip
                # Another write came first. There may be many more writers, so back off
                # exponentially.
                backoff_s = 2 * backoff_s or (self._now_ms() - started_ms) / 1000
                self._sleep_with_jitter(backoff_s)

    def _sleep_with_jitter(self, backoff_s: float) -> None:
        """Sleep for a random time up to `backoff_s`, so that writers do not retry in lockstep."""
        jitter = self._space.runtime.entropy(1)[0] / 255
        self._space.runtime.sleep_s(min(BACKOFF_S_MAX, max(0.0, backoff_s)) * jitter)

    def _push_until_settled(self, commit: str, tip: str | None, deadline_ms: int) -> str | None:
        """Push `commit` onto `tip`. Return None once it is written, or the tip that won the race.

        Raises `unreachable` if the host refuses the push, and `unreachable` or
        `in_doubt` at the deadline.
        """
        is_response_lost = False
        while True:
            push_result = self._push_commit(commit, tip)
            if push_result.status == 0:
                self._save_verified_tip(commit)
                return None
            remote_tip = self._fetch_tip("in_doubt")
            if remote_tip is not None and self._space.objects.is_ancestor(commit, remote_tip):
                self._save_verified_tip(self._verify_tip(remote_tip))
                return None
            if remote_tip != tip:
                return self._verify_tip(remote_tip)
            failure = transport.classify_push_failure(push_result)
            is_refused = failure.kind in REFUSALS
            is_response_lost = is_response_lost or not is_refused  # the write may have succeeded
            if is_refused or self._now_ms() > deadline_ms:
                code = "in_doubt" if is_response_lost else "unreachable"
                self._raise_remote_error(failure, code)
            self._sleep_with_jitter(BACKOFF_S_MAX / 2)

    def _push_commit(self, commit: str, tip: str | None) -> ProcessResult:
        """Push `commit` onto `tip`. On success, git itself moves the verified ref to it."""
        destination = self._remote.location
        settings: list[str] = []
        if destination != self._remote.name:
            destination = "waggle-ledger"  # only a named remote has tracking refs
            settings = ["-c", f"remote.{destination}.url={self._remote.location}"]
        if "=" not in destination:  # a `-c` key cannot contain "="
            settings += ["-c", f"remote.{destination}.fetch=+{self.ref}:{self._verified_ref}"]
        return self._run_git(
            *settings,
            *transport.PUSH_ARGS,
            f"--force-with-lease={self.ref}:{tip or ''}",
            "--",
            destination,
            f"{commit}:{self.ref}",
        )

    def _create_commit(
        self, parents: Sequence[str], values: Mapping[str, bytes], closed: str = ""
    ) -> str:
        """Write a commit that applies `values` to the first of `parents`, and return its id."""
        objects = self._space.objects
        now_ms = self._now_ms()
        root: TreeEntries = {}
        if parents:
            root = self._read_root_tree(parents[0])
        if closed or not parents:
            created_at = self.location
            if parents:
                created_at = read_metadata(self._space, parents[0]).at
            metadata = msgspec.json.encode(LedgerMetadata(at=created_at, closed=closed))
            root[METADATA_FILE] = (BLOB_MODE, objects.write_blob(metadata))
        for key, value in values.items():
            directory, name = hash_key_to_path(key)
            subtree: TreeEntries = {}
            if directory in root:
                subtree = parse_tree(objects.read_bytes(root[directory][1]))
            subtree[name] = (BLOB_MODE, objects.write_blob(key.encode() + b"\n" + value))
            root[directory] = (TREE_MODE, objects.write_object("tree", encode_tree(subtree)))
        unsigned = encode_commit(
            tree=objects.write_object("tree", encode_tree(root)),
            parents=parents,
            author=format_commit_identity(self._space.replica, now_ms // 1000),
            text="waggle ledger\n",
        )
        signed = add_commit_signature(
            unsigned, sign_message(self._space.owner.get_private_key(), unsigned)
        )
        commit = objects.write_commit(signed)
        objects.fsync_objects()
        return commit

    # --- remote state -----------------------------------------------------------------------------

    def _compute_deadline_ms(self) -> int:
        return self._now_ms() + int(self._timeout_s * 1000)

    def _fetch_verified_tip(self) -> str | None:
        """Fetch and verify the tip. Return None if the first write will create the ledger."""
        remote_tip = self._fetch_tip()
        if remote_tip is None and self.address == LOCAL_ADDRESS and self.get_verified_tip() is None:
            return None
        self._save_verified_tip(self._verify_tip(remote_tip))
        return remote_tip

    def _fetch_tip(self, code: str = "unreachable") -> str | None:
        """Return the commit that the ledger's ref points to on the remote, if any.

        Raises an error with `code` if the remote does not respond.
        """
        # Another location may have no ledger at all, and must not get one by a repair.
        self._raise_if_address_changed(self.get_expected_location())
        # Without the glob, a missing ref is an error.
        refspec = f"+{self.ref}*:{self._fetched_ref}*"
        for tries_left in reversed(range(transport.HOST_LAG_POLLS)):
            fetch_result = self._run_git(
                *transport.FETCH_ARGS, "--prune", "--", self._remote.location, refspec
            )
            if fetch_result.status != 0:
                failure = classify_remote_failure(fetch_result.stderr, fetch_result.status)
                self._raise_remote_error(failure, code)
            remote_tip = self._space.objects.refs.get(self._fetched_ref)
            verified_tip = self.get_verified_tip()
            if verified_tip is None or remote_tip == verified_tip:
                break
            if remote_tip and not self._space.objects.is_ancestor(remote_tip, verified_tip):
                break
            if tries_left:  # the host may have served a stale ref
                self._space.runtime.sleep_s(transport.HOST_LAG_S / transport.HOST_LAG_POLLS)
        return remote_tip

    def _verify_tip(self, tip: str | None) -> str:
        """Return `tip` if it is valid as the ledger's newest commit, or raise `damaged`."""
        if tip is None:
            self._raise_missing()
        verified_tip = self.get_verified_tip()
        objects = self._space.objects
        if verified_tip is not None and not self._space.objects.is_ancestor(verified_tip, tip):
            self._raise_damaged("was rolled back or rewritten")
        try:
            signer = get_commit_signer(objects.read_bytes(tip, SEGMENT_OBJECT_BYTES_MAX))
            metadata = read_metadata(self._space, tip)
        except (ValueError, MissingObjectError) as error:
            self._raise_damaged(f"contains a commit that is not a ledger write ({error})")
        if not self._is_replica_trusted(signer):
            self._raise_untrusted(signer, metadata)
        if metadata.closed:
            raise make_moved_error(self.address, metadata.closed)
        self._confirm_address(metadata)
        return tip

    def _confirm_address(self, metadata: LedgerMetadata) -> None:
        """Accept a verified ledger's address, unless the remote points to another location."""
        self._raise_if_address_changed(metadata.at)
        on_found, self._on_found = self._on_found, None
        if on_found is not None:
            on_found(self)

    def _raise_if_address_changed(self, created_at: str) -> None:
        """Raise unless the remote points to the accepted location, or else to the original one."""
        expected_location = self._accepted_location or created_at
        if self.location != expected_location:
            raise make_other_location_error(self.address, self.location, expected_location)

    def _is_replica_trusted(self, replica: str) -> bool:
        policy = self._space.view.policy
        view = self._space.read_snapshot()
        if replica in trust.load_decisions(view.db).distrusted:
            return False
        return not policy.listed or replica in policy.trusted or view.is_active(replica)

    def _save_verified_tip(self, tip: str) -> None:
        refs = self._space.objects.refs
        if refs.get(self._verified_ref) == tip:
            refs.fsync_ref(self._verified_ref)
        else:
            refs.set_ref(self._verified_ref, tip)

    def _raise_missing(self) -> NoReturn:
        if self.get_verified_tip() is not None:
            self._raise_damaged("was deleted (`git push --mirror` does that)")
        if self._on_found is not None:
            raise make_unnamed_error(self._space.name, self.address, self.find_url())
        recovery_hint = "it was deleted, so run `waggle ledger restore` on a device that used it"
        raise make_missing_error(self.address, recovery_hint)

    def _raise_untrusted(self, signer: str, metadata: LedgerMetadata) -> NoReturn:
        next_step = "Run `waggle ledger restore` to take the ledger over with all its effects."
        if metadata.closed:
            next_step = (
                f"That device moved it to {metadata.closed}. If that location is yours, run "
                f"`waggle ledger move {shlex.quote(metadata.closed)}`."
            )
        if signer not in self._space.get_distrusted_replicas():
            # Without trust, its next write would block this device again.
            trust_command = trust.format_trust_command(signer)
            next_step += f" If that device is yours, run `{trust_command}` instead."
        raise WaggleError(
            "damaged",
            f"the ledger at {self.address} was last written by device {signer[:12]}, which this "
            "device does not trust; effects and locks are blocked",
            next_step,
        )

    def _raise_damaged(self, problem: str) -> NoReturn:
        raise WaggleError(
            "damaged",
            f"the ledger at {self.address} {problem}; effects and locks are blocked until it is "
            "restored",
            "Run `waggle ledger restore` to restore it from this device's copy.",
        )

    # --- initializing and closing -----------------------------------------------------------------

    def check_move_target(self) -> None:
        with self._lock_locally():
            remote_tip = self._fetch_tip()
        if remote_tip is not None and read_metadata(self._space, remote_tip).closed:
            raise make_closed_address_reuse_error(self.address)

    def initialize(self, values: Mapping[str, bytes]) -> None:
        """Create the ledger if it does not exist, or add the values that it is missing."""
        with self._lock_locally():
            deadline_ms = self._compute_deadline_ms()
            remote_tip = self._fetch_tip()
            while True:
                if remote_tip is not None:
                    self._save_verified_tip(self._verify_tip(remote_tip))
                elif self.get_verified_tip() is not None:
                    self._raise_missing()
                missing_values = {
                    key: value
                    for key, value in values.items()
                    if remote_tip is None or self._read_value(remote_tip, key) is None
                }
                if remote_tip is not None and not missing_values:
                    return
                commit = self._create_commit(_list_parents(remote_tip), missing_values)
                remote_tip = self._push_until_settled(commit, remote_tip, deadline_ms)
                if remote_tip is None:
                    return

    def close_and_redirect(self, address: str) -> Mapping[str, bytes]:
        """Write the final commit, which names the successor ledger."""
        with self._lock_locally():
            deadline_ms = self._compute_deadline_ms()
            tip = self._fetch_tip()
            while tip is None or read_metadata(self._space, tip).closed != address:
                tip = self._verify_tip(tip)
                closing_commit = self._create_commit([tip], {}, closed=address)
                tip = self._push_until_settled(closing_commit, tip, deadline_ms) or closing_commit
            self._save_verified_tip(tip)
            return dict(self.iter_values(tip))

    def restore(self, resolve_conflict: ConflictResolver) -> int:
        """Merge the remote's copy and this device's, of which one may be missing.

        This device signs the result, so it also takes over from a writer that it does not trust.
        """
        with self._lock_locally():
            verified_tip = self.get_verified_tip()
            remote_tip = self._fetch_tip()
            if remote_tip is not None and read_metadata(self._space, remote_tip).closed:
                raise make_moved_error(self.address, read_metadata(self._space, remote_tip).closed)
            parents = _list_parents(verified_tip, remote_tip)
            if not parents:
                raise WaggleError(
                    "not_initialised",
                    f"neither {self.address} nor this device has a copy of the ledger; nothing "
                    "was restored",
                    "Repeat this on a device that used the ledger. If none is left, run "
                    "`waggle sync` and then `waggle ledger init`.",
                )
            base_values = dict(self.iter_values(parents[0]))
            changed: dict[str, bytes] = {}
            conflict_count = 0
            for key, value in self.iter_values(remote_tip):
                if key not in base_values:
                    changed[key] = value
                elif base_values[key] != value:
                    changed[key] = resolve_conflict(key, base_values[key], value)
                    conflict_count += 1
            # The commit has both histories as parents, so it descends from any tip that a device
            # has seen.
            commit = self._create_commit(parents, changed)
            winning_tip = self._push_until_settled(commit, remote_tip, self._compute_deadline_ms())
            if winning_tip is not None:
                raise WaggleError(
                    "busy",
                    "the ledger was not restored, because another device wrote to it at the same "
                    "time, and may also be restoring it",
                    "Run `waggle ledger restore` again.",
                )
            return conflict_count

    # --- running git ------------------------------------------------------------------------------

    def _lock_locally(self) -> AbstractContextManager[None]:
        return hold_lock(self._space.store_dir, "ledger")

    def _run_git(self, *args: str) -> ProcessResult:
        with transport.create_remote_job(self._git, self._timeout_s) as job:
            return transport.run_remote_command(job, self._git, self._remote, args)

    def _raise_remote_error(self, failure: RemoteProblem, code: str) -> NoReturn:
        if failure.kind in REFUSALS:
            raise WaggleError(
                code,
                f"the ledger at {self.address} refused the request: {failure.text}",
                self._get_refusal_next_step(failure),
            )
        raise make_no_response_error(self.address, failure.text, code)

    def _get_refusal_next_step(self, failure: RemoteProblem) -> str:
        see_link = f" See {failure.link}" if failure.link else ""
        consequence = f"effects and locks are blocked until then.{see_link}"
        if failure.kind == "full":
            return f"Free some space on the ledger's host; {consequence}"
        if failure.kind == "readonly":
            return f"Make the ledger's repository writable; {consequence}"
        if failure.kind != "denied" or failure.refusal is None:
            return failure.next_step
        return (
            f"Ask the host's administrator to allow this, or to exempt {self.ref} from the rule. "
            "A new ledger can also be kept in another repository: `waggle ledger init URL`."
            f"{see_link}"
        )


def _list_parents(*tips: str | None) -> list[str]:
    """Return the parents of a commit on `tips`. A ledger that does not exist has no tip."""
    return [tip for tip in tips if tip]
