"""The runner's report of an effect's outcome takes precedence, however late it arrives."""

from __future__ import annotations

import msgspec
import pytest
from tests.support.ledger.fixtures import Devices

from waggle.base.errors import WaggleError
from waggle.core.ledger import effects
from waggle.core.ledger.effects import PREFIX, Effect
from waggle.core.ledger.locks import Lock
from waggle.core.ledger.once import EffectDirectory, OnceRequest
from waggle.core.log.format.entry import Agent
from waggle.core.state.effects import EffectOutcome, State

REQUEST = OnceRequest(key="deploy", command_digest="./deploy.sh", by=Agent(name="ann"))


@pytest.mark.parametrize("abandoned_state", ["in doubt", "open"])
def test_late_outcome_overrides_an_abandoned_attempt(
    devices: Devices, abandoned_state: State
) -> None:
    runner, other = devices.add(), devices.add()
    with EffectDirectory(runner.space, runner.ledger, REQUEST.key).acquire() as effect_dir:
        effect = effect_dir.begin(REQUEST)
        effect_dir.mark_launched(effect)
        ledger = other.ledger
        before = ledger.fetch_value(PREFIX + REQUEST.key)
        lost = effects.apply_outcome(
            effect, EffectOutcome(state=abandoned_state, ended_ms=1, said="it never came back")
        )
        ledger.put(PREFIX + REQUEST.key, effects.encode_effect(lost), before)
        done = EffectOutcome(state="done", ended_ms=2, exit=0, out="deployed\n")
        after, note = effect_dir.finish(effect, done, REQUEST.by)
    assert (after.state, note) == ("done", "")
    stored = effects.decode_optional_effect(ledger.fetch_value(PREFIX + REQUEST.key))
    assert isinstance(stored, Effect)
    assert (stored.state, stored.out) == ("done", "deployed\n")


def test_probe_resolves_the_attempt_of_a_lost_device(devices: Devices) -> None:
    runner, other = devices.add(), devices.add()
    with EffectDirectory(runner.space, runner.ledger, REQUEST.key).acquire() as effect_dir:
        effect_dir.mark_launched(effect_dir.begin(REQUEST))
    for answer in (None, False):
        request = msgspec.structs.replace(REQUEST, probe=lambda answer=answer: answer)
        with pytest.raises(WaggleError, match="is running on device") as refused:
            EffectDirectory(other.space, other.ledger, REQUEST.key).begin(request)
        assert "effects resolve deploy" in refused.value.next_step
    request = msgspec.structs.replace(REQUEST, probe=lambda: True)
    assert EffectDirectory(other.space, other.ledger, REQUEST.key).begin(request).state == "done"


def test_unreadable_record_is_a_held_lock_or_an_effect_in_doubt(devices: Devices) -> None:
    device = devices.add()
    for name in ("effect/deploy", "lock/staging"):
        device.ledger.put(name, b'{"state": "from a later version"}', None)
    effect_dir = EffectDirectory(device.space, device.ledger, REQUEST.key)
    with effect_dir.acquire(), pytest.raises(WaggleError) as raised:
        effect_dir.begin(REQUEST)
    assert raised.value.code == "undecided"
    with pytest.raises(WaggleError, match="cannot read its record") as raised:
        Lock(device.space, device.ledger, "staging", "ann").acquire(60)
    assert raised.value.code == "not_run"
