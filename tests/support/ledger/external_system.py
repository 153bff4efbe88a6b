"""An external system that counts effects, and helpers that copy logs and lose ledgers."""

from __future__ import annotations

from tests.conftest import git
from tests.support.ledger.fixtures import Devices
from tests.support.ledger.ledger_hosts import Device

from waggle.core.ledger.effects import Effect
from waggle.core.ledger.once import EffectDirectory, OnceRequest, compute_command_digest
from waggle.core.log.format.entry import Agent
from waggle.core.state.effects import EffectOutcome

ANN = Agent(name="ann")
KEY = "deploy-1.4"
DONE = EffectOutcome(state="done", ended_ms=1, exit=0, out="deployed\n")


class ExternalSystem:
    """A fake external system that records each effect that happens."""

    def __init__(self) -> None:
        self.happened = list[str]()

    def run_effect(self, device: Device, key: str = KEY, outcome: EffectOutcome = DONE) -> Effect:
        """Run an effect at most once, as `waggle once` does, but in this process."""
        request = OnceRequest(key=key, command_digest=compute_command_digest("deploy"), by=ANN)
        with EffectDirectory(device.space, device.ledger, key).acquire() as effect_dir:
            effect = effect_dir.begin(request)
            if effect.state != "running":
                return effect
            effect_dir.mark_launched(effect)
            self.happened.append(key)
            return effect_dir.finish(effect, outcome, ANN)[0]


def copy_log(source: Device, target: Device) -> None:
    """Copy a device's log to another device, as a sync would, without a remote."""
    source.space.commit_journal()
    git(target.directory, "fetch", "-q", str(source.directory), "+refs/waggle/*:refs/waggle/*")
    target.space.discover_logs()


def delete_ledger(devices: Devices) -> None:
    """Delete the ledger by mirror-pushing an ordinary clone."""
    clone = devices.directory / "clone"
    git(devices.directory, "clone", "-q", devices.url, str(clone))
    git(clone, "commit", "-q", "--allow-empty", "-m", "work")
    git(clone, "push", "-q", "--mirror", "origin")
    assert "waggle-ledger" not in git(devices.directory, "ls-remote", devices.url)
