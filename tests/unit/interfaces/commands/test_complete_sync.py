"""The effect service requires a sync that reached every remote and every trusted log."""

from __future__ import annotations

import pytest
from msgspec.structs import replace
from tests.conftest import World
from tests.support.logstore.trust_decisions import append_decision, open_with_settings

from waggle.base.errors import NotRunError
from waggle.base.git.remote_errors import make_remote_failure
from waggle.core.log.view.trust import Trust
from waggle.core.sync.git_sync import Exchanged
from waggle.interfaces.commands.effects.service import require_complete_sync


def test_sync_is_complete_only_with_every_remote_and_trusted_log(world: World) -> None:
    space = open_with_settings(world)
    replica = world.create_forger(space).replica
    failure = make_remote_failure("large", "too large")
    good = Exchanged(
        remote="origin", fetched=True, received={}, pushed=(), own=0, findings=(), trouble=None
    )
    rejected = replace(good, untaken=(replica,))
    require_complete_sync(space, [replace(good, trouble=failure), rejected])
    append_decision(space, Trust, replica)
    for bad in (replace(good, fetched=False, trouble=failure), rejected):
        with pytest.raises(NotRunError):
            require_complete_sync(space, [good, bad])
