"""Enforcing the allow-list for a backend that has no network namespace of its own."""

from __future__ import annotations

import functools
import sys
from typing import Literal, TypeAlias

from waggle.base.utils.process import run_process
from waggle.isolation.sandbox import landlock
from waggle.isolation.sandbox.network import launcher
from waggle.isolation.sandbox.policy import ProxyEndpoint

Method: TypeAlias = Literal["listen", "unshare", "landlock"]
"""How the launcher cuts a program off from the network; see launcher.py."""
_PROBE_TIMEOUT_S = 120.0
"""Generous, because a probe that a busy machine delays would select the weaker method."""


@functools.cache
def find_working_method() -> Method | None:
    """Return the strongest method that works without a sandbox on this machine, or None."""
    if sys.platform != "linux":
        return None
    argv = (sys.executable, "-I", "-S", launcher.__file__, *build_launcher_args("unshare", None))
    probe = run_process((*argv, "true"), cwd="/", environ={}, timeout_s=_PROBE_TIMEOUT_S)
    if probe.status == 0:
        return "unshare"
    return "landlock" if landlock.get_abi_version() >= launcher.LANDLOCK_TCP_MIN_ABI else None


def build_launcher_args(method: Method, proxy: ProxyEndpoint | None) -> tuple[str, ...]:
    """Return the launcher's arguments before the command. Without `proxy` it reaches nothing."""
    if proxy is None:
        return (method, "", "")
    ports = proxy.reachable_ports if method == "landlock" else (proxy.port, *proxy.local_ports)
    return (method, proxy.handover_socket or "", ",".join(map(str, ports)))
