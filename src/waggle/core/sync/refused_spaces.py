"""Find the spaces whose log a host refuses, and continue the store as a trusted new device."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING

from waggle.core.log.format.entry import Agent
from waggle.core.log.format.statements import sign_statement
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.log.view import trust
from waggle.core.sync import refused_log
from waggle.core.sync.git_sync import Report

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey


def find_refused_pushes(reports: Sequence[Report]) -> dict[str, dict[str, int]]:
    """Return, by space and remote, how many entries arrived before the host refused content."""
    return {
        report.space: {
            exchanged.remote: exchanged.own
            for exchanged in report.remotes
            if exchanged.fetched and refused_log.may_be_about_content(exchanged.trouble)
        }
        for report in reports
    }


def continue_as_trusted_device(
    space: LocalSpace,
    open_space: Callable[[str], LocalSpace],
    refused: Mapping[str, refused_log.RefusedLog],
    key: Ed25519PrivateKey,
    by: Agent,
) -> None:
    """Give the store a new id without the `refused` parts, and trust both ids in every space."""
    names = space.journal.list_spaces()

    def trust_everywhere(replica: str) -> None:
        for name in names:
            with open_space(name) as other:
                if replica not in trust.load_decisions(other.refresh_view()).effective:
                    other.append(Draft(body=_sign_trust_decision(other, key, replica)), by)

    # The old id is trusted first, so that its tasks stay trusted here if this is interrupted.
    trust_everywhere(space.replica)
    refused_log.continue_without_refused(space, refused)
    trust_everywhere(space.replica)


def _sign_trust_decision(space: LocalSpace, key: Ed25519PrivateKey, replica: str) -> trust.Trust:
    decision = trust.Trust(
        replica=replica,
        reason="one store, before and after `waggle sync --skip-refused`",
        made=space.next_decision_time(0),
        operator="",
        signature="",
    )
    return sign_statement(key, decision, space.name)
