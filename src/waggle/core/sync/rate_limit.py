"""Rate limits: how often a sync daemon may contact a remote, and which daemon relays a log.

GitHub recommends at most 6 pushes a minute and 15 reads a second per repository ("Repository
limits", docs.github.com), and all devices of a project share that budget. The interval between
syncs therefore grows with the number of known devices, doubles when a host refuses or does not
respond, and shrinks again step by step. The budget holds on average: devices that all start in the
same second also push in that second, once.

This module is pure: time and randomness are arguments.
"""

from __future__ import annotations

import os
import re
from hashlib import blake2b

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.git.remote import Remote
from waggle.base.git.remote_errors import RemoteProblem

LOCAL_INTERVAL_S = 1.0
"""The seconds between syncs with a remote on this machine."""
SELF_HOSTED_INTERVAL_S = 5.0
"""The seconds between syncs with a self-hosted server, which serves up to about ten devices."""
HOSTED_INTERVAL_S = 10.0
"""The seconds between syncs with a public host, per device, for a total of 6 a minute."""
INTERVAL_S_MAX = 900.0
OFFLINE_INTERVAL_S_MAX = 60.0
"""The longest interval for an unreachable remote, which is not overloaded and will be back."""
POLLING_WORKERS_MAX = 10
"""More workers than this lengthen their intervals, so that together they poll no more often."""
WORKER_INTERVAL_S_MAX = 480.0
"""A worker's longest interval, which gets a renewed claim to the remote before it expires."""
PUSH_BURST = 4
"""How many pushes a worker may be ahead of a host's average rate when it claims or lands."""
PUSH_DEBT_MAX = PUSH_BURST + 3
"""The most pushes that a worker makes up for by waiting. A landing, with 3, counts in full."""
JITTER = 0.2
"""An interval is longer by up to this fraction, so that devices do not sync in lockstep."""
HOSTED_DOMAINS = (
    "github.com", "gitlab.com", "bitbucket.org", "codeberg.org", "dev.azure.com",
    "visualstudio.com", "sr.ht", "gitea.com", "googlesource.com", "huggingface.co",
)  # fmt: skip
_CODECOMMIT = r"codecommit:|(?:[a-z]+://)?(?:[^/]*@)?git-codecommit[a-z-]*\."
"""The addresses of AWS's own git helper have no host."""
_HOST = r"(?i:(?:[a-z+]+://)?(?:[^/]*@)?(\[[0-9a-f:]+\]|[a-z0-9.-]+)(?::|/|\Z))"
_LOOPBACK = r"localhost|127(\.\d+){3}|\[::1\]"


def compute_sync_interval_s(address: str, device_count: int) -> float:
    """Return the seconds between syncs with the remote at `address`, for this many devices."""
    if address.startswith("file://") or os.path.isabs(address):
        return LOCAL_INTERVAL_S
    match = re.match(_HOST, address)
    host = match[1].lower() if match else ""
    if re.fullmatch(_LOOPBACK, host):
        return LOCAL_INTERVAL_S
    is_hosted = any(host == name or host.endswith(f".{name}") for name in HOSTED_DOMAINS)
    if is_hosted or re.match(_CODECOMMIT, address):
        return HOSTED_INTERVAL_S * max(1, device_count)
    return SELF_HOSTED_INTERVAL_S


class Backoff(Struct, frozen=True, kw_only=True):
    """The backoff state that determines when the next sync with a remote may start."""

    base_interval_s: float
    """The interval while syncs succeed."""
    doublings: int = 0
    """How many times the interval is currently doubled."""

    @property
    def interval_s(self) -> float:
        """The current interval without jitter. It is never shorter than the base interval."""
        return max(
            self.base_interval_s, min(self.base_interval_s * (1 << self.doublings), INTERVAL_S_MAX)
        )

    def compute_delay_s(self, jitter: float) -> float:
        """Return the seconds until the next sync. `jitter` is a random number in [0, 1)."""
        return self.interval_s * (1 + JITTER * jitter)

    def adjust_after_sync(self, failure: RemoteProblem | None) -> Backoff:
        """Return the state after a sync: slower after a failure, otherwise one step faster.

        A delay that the host asks for is honored, up to `INTERVAL_S_MAX`.
        """
        if failure is None:
            return Backoff(
                base_interval_s=self.base_interval_s, doublings=max(0, self.doublings - 1)
            )
        doublings = self.doublings
        interval_s_max = INTERVAL_S_MAX
        if failure.kind in {"offline", "slow"}:
            interval_s_max = OFFLINE_INTERVAL_S_MAX
        if self.interval_s < interval_s_max:
            doublings += 2 if failure.kind == "limited" else 1
        requested_s = min(failure.wait_s, INTERVAL_S_MAX)
        while self.base_interval_s * (1 << doublings) < requested_s:
            doublings += 1
        return Backoff(base_interval_s=self.base_interval_s, doublings=doublings)


def compute_worker_delay_s(
    address: str, device_count: int, failure: RemoteProblem | None, jitter: float
) -> float:
    """Return the seconds until a worker's next sync, which is later if the host is throttling.

    `jitter` is a random number in [0, 1). It spreads out workers that a scheduler started together.
    """
    shared_s = compute_sync_interval_s(address, 1) * device_count / POLLING_WORKERS_MAX
    interval_s = max(compute_sync_interval_s(address, device_count), shared_s)
    backoff = Backoff(base_interval_s=min(interval_s, WORKER_INTERVAL_S_MAX))
    if failure is not None and failure.kind == "limited":
        backoff = backoff.adjust_after_sync(failure)
    return backoff.compute_delay_s(jitter)


class Allowance(Struct, frozen=True, kw_only=True):
    """Limits an average rate and permits bursts, as a token bucket does.

    Each use adds to a debt, in seconds, which the passing of time pays off.
    """

    burst_s: float
    """The debt up to which an urgent use need not wait."""
    debt_s_max: float
    """Debt beyond this is forgiven, which limits every wait."""
    paid_s: float = 0.0
    """The time at which no debt is left."""

    def spend(self, now_s: float, cost_s: float) -> Allowance:
        """Return the allowance after a use that costs `cost_s`."""
        paid_s = max(self.paid_s, now_s) + cost_s
        return replace(self, paid_s=min(paid_s, now_s + self.debt_s_max))

    def compute_wait_s(self, now_s: float, *, is_urgent: bool) -> float:
        """Return how long the next use must wait. One that is not urgent waits out all debt."""
        debt_s = self.paid_s - now_s
        if is_urgent:
            debt_s -= self.burst_s
        return max(0.0, debt_s)


def spend_pushes(allowance: Allowance, interval_s: float, now_s: float, pushes: int) -> Allowance:
    """Return `allowance` after `pushes` to a host that takes one every `interval_s` on average."""
    debt_s_max = PUSH_DEBT_MAX * interval_s
    if interval_s <= LOCAL_INTERVAL_S:  # there is no host to protect, so nothing urgent waits
        debt_s_max = interval_s
    resized = replace(allowance, burst_s=PUSH_BURST * interval_s, debt_s_max=debt_s_max)
    return resized.spend(now_s, pushes * interval_s)


def choose_relay_daemon(remote: Remote, replica: str, nodes: frozenset[str]) -> str:
    """Return which of the connected daemons relays a replica's log to a remote.

    The one with the highest weight does (rendezvous hashing: Thaler and Ravishankar, "Using
    name-based mappings to increase hit rates", IEEE/ACM ToN 6, 1998). All daemons agree without
    communicating, and one that leaves reassigns only its own share. It is harmless if two relay the
    same log.
    """
    return max(
        nodes, key=lambda node: (_compute_relay_weight(remote.location, replica, node), node)
    )


def _compute_relay_weight(address: str, replica: str, node: str) -> bytes:
    text = f"{address}\0{replica}\0{node}"
    return blake2b(text.encode(errors="surrogateescape"), digest_size=8).digest()
