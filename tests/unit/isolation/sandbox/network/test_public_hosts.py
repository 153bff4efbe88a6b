"""A setup reaches hosts without a rule only at the public addresses of other machines."""

from __future__ import annotations

import asyncio

import pytest

from waggle.isolation.sandbox.network import connector
from waggle.isolation.sandbox.network.hosts import AllowList, Destination, HostRule
from waggle.isolation.sandbox.network.upstream import UpstreamProxy, UpstreamRoutes

OWN_SETUP = AllowList(allows_public=True)
CANDIDATE_SETUP = AllowList(downloads=(HostRule("a.test", 443),))
PUBLIC, OWN_PUBLIC = "93.184.216.34", "93.184.216.35"
USERS_PROXY = UpstreamRoutes(https=UpstreamProxy(Destination("proxy.test", 3128)))


@pytest.mark.parametrize("routes", [UpstreamRoutes(), USERS_PROXY], ids=["direct", "proxy"])
@pytest.mark.parametrize("allow_list", [OWN_SETUP, CANDIDATE_SETUP], ids=["own", "candidate"])
@pytest.mark.parametrize(
    ("address", "denied_entry"),
    [
        (PUBLIC, None),
        (OWN_PUBLIC, OWN_PUBLIC),
        ("10.0.0.5", "a.test"),
        ("127.0.0.1", "127.0.0.1:443"),
        ("169.254.169.254", "169.254.169.254"),
    ],
)
def test_only_a_public_address_is_reached_and_noted(
    monkeypatch: pytest.MonkeyPatch,
    routes: UpstreamRoutes,
    allow_list: AllowList,
    address: str,
    denied_entry: str | None,
) -> None:
    opened, denied, used = list[str](), list[Destination](), list[Destination]()

    async def resolve(_host: str) -> list[str]:
        return [address]

    async def open_nothing(host: str, _port: int, **_options: object) -> None:
        opened.append(host)
        raise ConnectionRefusedError

    monkeypatch.setattr(asyncio, "open_connection", open_nothing)
    monkeypatch.setattr(connector, "list_own_addresses", lambda: [OWN_PUBLIC])
    opener = connector.Connector(allow_list, routes, denied.append, resolve, used.append)
    with pytest.raises(connector.RefusalError):
        asyncio.run(opener.connect(Destination("a.test", 443), is_tunnel=True))
    assert [item.to_entry() for item in denied] == ([denied_entry] if denied_entry else [])
    assert bool(opened) == bool(used) == (denied_entry is None)


def test_a_candidates_setup_gets_no_other_host_or_port() -> None:
    assert not CANDIDATE_SETUP.allows(Destination("b.test", 443))
    assert not CANDIDATE_SETUP.allows(Destination("a.test", 22))
