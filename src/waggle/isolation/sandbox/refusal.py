"""The refusal to start programs without a working sandbox."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import NoReturn

from waggle.base.errors import EnvironmentError  # noqa: A004
from waggle.base.git.locate import Repository
from waggle.isolation.sandbox.base import Capabilities, Sandbox
from waggle.isolation.sandbox.policy import SandboxPolicy


class NoSandboxError(EnvironmentError):
    """No sandbox works here, and the user has not chosen to do without one."""


def build_refusal(reason: str, fix: str, request_fields: Collection[str]) -> NoSandboxError:
    """Return the error for a sandbox that does not work because of `reason`, until `fix`.

    `request_fields` are the options of the command at hand. One that has no option for the sandbox
    reads the variable.
    """
    container = "set the environment variable WAGGLE_SANDBOX=container"
    unconfined = "set WAGGLE_SANDBOX=none"
    if "sandbox" in request_fields:
        container, unconfined = "pass --sandbox container", "pass --sandbox none"
    if "no_box" in request_fields:
        unconfined = "pass --no-sandbox"
    return NoSandboxError(
        "environment",
        f"cannot start agents or tests, because they need a sandbox, and {reason}",
        f"{fix} If waggle runs in a container or on a disposable CI runner, {container} to let "
        "that serve as the sandbox. To let agents and tests read and change everything that you "
        f"can, {unconfined}.".lstrip(),
    )


class RefusingSandbox(Sandbox):
    """Stands in for the sandbox of a command that can do its job without starting a program."""

    name = "none"
    # Nothing runs in it, so every protection holds, and there is nothing to warn about.
    capabilities = Capabilities(**dict.fromkeys(Capabilities.__struct_fields__, True))

    def __init__(
        self,
        repository: Repository,
        runs_dir: str,
        policy: SandboxPolicy,
        environ: Mapping[str, str],
        refusal: NoSandboxError | None = None,
    ) -> None:
        super().__init__(repository, runs_dir, policy, environ)
        self.masks = None
        self._refusal = refusal or NoSandboxError(
            "environment",
            "cannot start a program here, because this command began with only calls to "
            "models, and so has no sandbox",
            "Run the command again.",
        )

    def _refuse(self, *_args: object, **_options: object) -> NoReturn:
        refusal = self._refusal  # each run gets its own error, which its handlers may reword
        raise NoSandboxError(refusal.code, refusal.message, refusal.next_step)

    provision_worktree = wrap_command = get_home_dir = to_sandbox_path = _refuse

    def hides_path(self, path: str) -> bool:  # noqa: ARG002  # no failure needs explaining
        return False
