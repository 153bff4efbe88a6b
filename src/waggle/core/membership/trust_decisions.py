"""Signs the operator's decisions on whose logs are accepted, and finds their consequences."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.utils.ids import is_replica_id, normalize_id_prefix, require_unique_match
from waggle.core.log.format.device_labels import format_device
from waggle.core.log.format.statements import sign_statement
from waggle.core.log.space import LocalSpace
from waggle.core.log.view import trust
from waggle.core.log.view.delegation import read_delegations
from waggle.core.log.view.trust import Admit, AdoptOperator, Distrust, Trust, TrustDecision
from waggle.core.state.replicas import Replica, list_replicas

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey


def resolve_replica_id(space: LocalSpace, text: str) -> str:
    """Return a replica's full id. An unknown replica must be specified in full."""
    prefix = text.lower()
    if is_replica_id(prefix):
        return prefix
    normalize_id_prefix(prefix)
    matches = [
        member.replica for member in list_replicas(space) if member.replica.startswith(prefix)
    ]
    hint = (
        "To list the devices, run `waggle members`. A device that has recorded nothing yet is not "
        "listed: run `waggle members` on that device, and use its full id."
    )
    return require_unique_match(prefix, matches, "device", hint)


def _resolve_entry_id(space: LocalSpace, replica: str, text: str) -> str:
    """Return the full id of an entry in any of a log's histories."""
    prefix = normalize_id_prefix(text)
    matches = {
        link.id
        for history in space.updater.reader.read_histories(replica)
        for link in history
        if link.id.startswith(prefix)
    }
    hint = (
        "To list entries, run `waggle log`. If the log has forked, `waggle verify` shows the "
        "entry that starts each history."
    )
    return require_unique_match(prefix, matches, "entry in that log", hint)


def sign_trust_decisions(
    space: LocalSpace,
    key: Ed25519PrivateKey,
    kind: type[TrustDecision],
    replicas: Sequence[str],
    reason: str,
    extra_fields: Mapping[str, str | int],
    *,
    include_operator: bool = False,
) -> list[TrustDecision]:
    """Return a decision of this `kind` on each of `replicas`, which overrides all earlier ones.

    `extra_fields` are the fields that only `kind` has; its `entry` may be an id prefix. With
    `include_operator`, each decision is followed by one that trusts that device's operator.
    """
    if "entry" in extra_fields:
        entry = _resolve_entry_id(space, replicas[0], str(extra_fields["entry"]))
        extra_fields = {**extra_fields, "entry": entry}
    db = space.refresh_view()
    unsigned: list[TrustDecision] = []
    for replica in replicas:
        fields: dict[str, Any] = {
            "replica": replica,
            "reason": reason,
            "made": space.next_decision_time(trust.get_last_decision_time(db, replica)),
            "operator": "",
            "signature": "",
        }
        unsigned += _limit_trust_to_received(space, kind(**{**fields, **extra_fields}))
        if include_operator:
            signer = trust.get_device_operator_key(db, replica)
            unsigned.append(AdoptOperator(**fields, signer=signer))
    try:
        return [sign_statement(key, item, space.name) for item in unsigned]
    except UnicodeEncodeError as error:
        raise WaggleError(
            "invalid", f"the reason is not valid Unicode: {error.reason}", "Write it in UTF-8."
        ) from error


def _limit_trust_to_received(space: LocalSpace, decision: TrustDecision) -> list[TrustDecision]:
    """Return `decision`, and an earlier one that ends all trust if it cuts a log past its end.

    Otherwise whoever has the device could fill the gap with trusted entries and rulings.
    """
    if not isinstance(decision, Distrust):
        return [decision]
    received = {log.replica: log.entries for log in list_replicas(space)}
    if decision.last <= received.get(decision.replica, 0):
        return [decision]
    return [replace(decision, made=decision.made + 1), replace(decision, last=0)]


def are_operators_known(space: LocalSpace, replicas: Iterable[str]) -> bool:
    """Return whether something signed by the operator of each of `replicas` has arrived."""
    signers = read_delegations(space.refresh_view(), frozenset(space.config.operators)).active
    return all(signers.get(replica) for replica in replicas)


def list_consequences(
    space: LocalSpace, decisions: Sequence[TrustDecision], logs: Mapping[str, Replica]
) -> list[str]:
    """Return what the operator may not expect of the recorded `decisions` on these `logs`."""
    distrusted = space.get_distrusted_replicas()
    notes = []
    for decision in decisions:
        subject = ""
        if len(decisions) > 1:
            subject = f"{format_device(decision.replica)}: "
        consequences = _iter_consequences(decision, logs[decision.replica], distrusted)
        notes += [subject + note for note in consequences]
    # A decision about this device itself has its own note.
    if space.replica in distrusted and all(item.replica != space.replica for item in decisions):
        notes.append(
            "Other devices will not get this decision, because this device is itself distrusted. "
            "Repeat the command on a trusted device. If no trusted device is left, also run "
            f"`waggle members trust {space.replica} --reason TEXT` here."
        )
    return notes


def _iter_consequences(
    body: TrustDecision, member: Replica, distrusted: frozenset[str]
) -> Iterator[str]:
    if isinstance(body, Admit) and member.held_back in {"unlisted", "distrusted"}:
        yield (
            "This has no effect yet, because the device is not trusted. To accept its entries, "
            "also run `waggle members trust` for it."
        )
    if isinstance(body, Trust) and member.forked == "open":
        yield (
            "The device's log has forked into two conflicting histories, so waggle accepts only "
            "the entries before the fork. Run `waggle verify` to see them, and then `waggle "
            "members admit` with an entry of the history to keep."
        )
    if isinstance(body, Distrust) and body.last > member.entries:
        yield (
            f"None of the device's entries stays trusted, because entry {body.last} has not "
            "arrived, and whoever has the device could still write it. To keep the decisions "
            "that it has made so far, trust it again, and then repeat this command with --after "
            f"{member.entries}."
        )
    if member.own and member.replica in distrusted:
        yield (
            "You have distrusted this clone itself, so other devices will no longer fetch its "
            "log. Make further trust decisions in another clone."
        )
    if member.decision is not None and member.decision.made_ms > body.made:
        yield (
            "This decision has no effect, because a later trust decision about the same device "
            "takes precedence."
        )
