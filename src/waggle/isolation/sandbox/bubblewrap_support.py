"""The ways in which bubblewrap may start on a machine, and the known reasons why it does not."""

from __future__ import annotations

import os
import platform
import re
import shutil
import sys
from collections.abc import Mapping

from waggle.base.git.locate import Repository
from waggle.isolation.sandbox.base import Sandbox, SandboxUnavailableError
from waggle.isolation.sandbox.bubblewrap import BubblewrapSandbox
from waggle.isolation.sandbox.policy import SandboxPolicy

_INSTALL_COMMANDS = {
    "debian": "apt install bubblewrap",
    "ubuntu": "apt install bubblewrap",
    "fedora": "dnf install bubblewrap",
    "rhel": "dnf install bubblewrap",
    "arch": "pacman -S bubblewrap",
    "suse": "zypper install bubblewrap",
    "alpine": "apk add bubblewrap",
    "gentoo": "emerge sys-apps/bubblewrap",
    "void": "xbps-install bubblewrap",
}
"""The command for each `ID` or `ID_LIKE` of os-release(5)."""
_PRIVILEGES_HINT = (
    "To allow it in a container, start that with --privileged, or with --security-opt "
    "seccomp=unconfined --security-opt systempaths=unconfined."
)
_APPARMOR_HINT = (
    "To allow it, run `apt install apparmor-profiles`, copy bwrap-userns-restrict from "
    "/usr/share/apparmor/extra-profiles to /etc/apparmor.d, and reload AppArmor."
)
_KNOWN_FAILURES = (
    (
        r"uid map: Permission denied|RTM_NEWADDR",
        "AppArmor blocks bubblewrap, which is the default since Ubuntu 24.04",
        _APPARMOR_HINT,
    ),
    (
        r"ENOSPC|No space left",
        "this system allows no new namespaces: user.max_user_namespaces is 0 or exhausted",
        "Raise that limit with sysctl.",
    ),
    (
        r"mount proc",
        "this container masks parts of /proc, so a sandbox cannot mount its own",
        _PRIVILEGES_HINT,
    ),
    (
        r"[Nn]amespace|unshare failed|Unexpected capabilities",
        "this system or container does not let this user create namespaces",
        (
            "On a host, allow them with `sysctl kernel.unprivileged_userns_clone=1`. "
            f"{_PRIVILEGES_HINT}"
        ),
    ),
)
"""For each known failure: a pattern for bubblewrap's error, the cause, and the fix."""


def create_sandboxes(
    repository: Repository, runs_dir: str, policy: SandboxPolicy, environ: Mapping[str, str]
) -> list[Sandbox]:
    """Return the variants to try, most capable first. Raise if bubblewrap is not available."""
    if sys.platform != "linux":
        raise SandboxUnavailableError("bubblewrap requires Linux")
    if shutil.which("bwrap", path=environ.get("PATH")) is None:
        advice = advise_installation(_read_os_release(), is_root=os.getuid() == 0)
        raise SandboxUnavailableError("bubblewrap is not installed", advice)
    return [
        BubblewrapSandbox(
            repository,
            runs_dir,
            policy,
            environ,
            supports_overlays=supports_overlays,
            supports_views=supports_views,
            use_user_namespace=use_user_namespace,
        )
        # Unlike a view, a writable overlay depends on the file system that holds the runs.
        for supports_overlays, supports_views in ((True, True), (False, True), (False, False))
        for use_user_namespace in ((False, True) if os.getuid() == 0 else (True,))
    ]


def advise_installation(os_release: Mapping[str, str], *, is_root: bool) -> str:
    """Return how to install bubblewrap on the distribution that `os_release` describes."""
    for family in (os_release.get("ID", ""), *os_release.get("ID_LIKE", "").split()):
        if command := _INSTALL_COMMANDS.get(family):
            prefix = "" if is_root else "sudo "
            return f"To install it, run `{prefix}{command}`."
    return "Install the package bubblewrap with this system's package manager."


def _read_os_release() -> Mapping[str, str]:
    try:
        return platform.freedesktop_os_release()
    except OSError:
        return {}


def explain_failure(error_output: str) -> tuple[str, str]:
    """Return the cause of a failure, including bubblewrap's own message, and how to fix it."""
    lines = error_output.splitlines() or ["no output"]
    message = next((line for line in reversed(lines) if line.startswith("bwrap:")), lines[-1])
    for pattern, cause, next_step in _KNOWN_FAILURES:
        if re.search(pattern, message):
            return f"{cause} ({message})", next_step
    return (
        f"bubblewrap failed to start ({message})",
        "Test it directly with `bwrap --ro-bind / / true`.",
    )
