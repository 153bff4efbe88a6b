"""Live sync settings: the defaults open no port, and inconsistent settings are rejected."""

from __future__ import annotations

import json
from typing import Any

import pytest

from waggle.base.errors import WaggleError
from waggle.core.sync.zenoh import (
    LiveSettings,
    build_local_config,
    build_network_config,
    validate_settings,
)

TLS: dict[str, Any] = {"ca": "/ca.pem", "certificate": "/c.pem", "key": "/k.pem"}


def test_the_defaults_reach_this_machine_only() -> None:
    validate_settings(LiveSettings(meeting="/run/me"))
    assert not LiveSettings(meeting="/run/me").is_networked
    local = build_local_config("unixsock-stream//run/me/a.sock", ["unixsock-stream//run/me/b.sock"])
    assert local["transport/link/protocols"] == ["unixsock-stream"]
    assert "tcp" not in json.dumps(local)
    assert local["scouting/multicast/enabled"] is False


def test_discovery_listens_on_a_free_port_of_all_addresses() -> None:
    network = build_network_config(LiveSettings(discover=True))
    assert network["listen/endpoints"] == ["tcp/[::]:0"]
    assert network["scouting/multicast/enabled"] is True


def test_certificates_disable_unencrypted_protocols() -> None:
    settings = LiveSettings(discover=True, connect=("quic/hub:7447",), **TLS)
    validate_settings(settings)
    network = build_network_config(settings)
    assert network["transport/link/protocols"] == ["quic", "tls"]
    assert network["transport/link/tls/enable_mtls"] is True


OPEN: dict[str, dict[str, Any]] = {
    "listens for all": {"listen": ("tcp/0.0.0.0:7447",)},
    "listens by a name": {"listen": ("tcp/127.0.0.1.example.org:7447",)},
    "goes to a router": {"mode": "client", "connect": ("tcp/hub:7447",)},
    "discovers": {"discover": True},
}


@pytest.mark.parametrize("name", OPEN)
def test_unauthenticated_network_access_requires_opt_in(name: str) -> None:
    with pytest.raises(WaggleError, match="anyone who can reach this sync daemon") as caught:
        validate_settings(LiveSettings(**OPEN[name]))
    assert "open = true" in caught.value.next_step
    validate_settings(LiveSettings(**OPEN[name], open=True))


@pytest.mark.parametrize("host", ["127.0.0.1", "127.8.8.8", "[::1]", "localhost"])
def test_this_machine_needs_no_certificates(host: str) -> None:
    validate_settings(LiveSettings(listen=(f"tcp/{host}:0",), connect=(f"tcp/{host}:7447",)))


BAD: dict[str, LiveSettings] = {
    "not a valid endpoint": LiveSettings(listen=("7447",)),
    "no port": LiveSettings(connect=("tcp/host",)),
    "a file": LiveSettings(connect=("unixsock-stream//run/x.sock",)),
    "a multicast link": LiveSettings(listen=("udp/224.0.0.1:7447",)),
    "TLS without certificates": LiveSettings(connect=("tls/host:1",)),
    "clear text beside TLS": LiveSettings(connect=("tls/host:1", "tcp/host:1"), **TLS),
    "a certificate without its key": LiveSettings(ca="/ca.pem", certificate="/c.pem"),
    "a certificate without a ca": LiveSettings(certificate="/c.pem", key="/k.pem"),
    "TLS that listens without a certificate": LiveSettings(listen=("tls/[::]:0",), ca="/ca.pem"),
    "a router that nobody can reach": LiveSettings(mode="router", connect=("tcp/h:1",)),
    "a client without a router": LiveSettings(mode="client"),
    "a client that listens": LiveSettings(mode="client", connect=("tcp/h:1",), listen=("tcp/h:1",)),
    "a client that discovers": LiveSettings(mode="client", connect=("tcp/h:1",), discover=True),
}


@pytest.mark.parametrize("name", BAD)
def test_inconsistent_settings_are_rejected(name: str) -> None:
    with pytest.raises(WaggleError) as caught:
        validate_settings(BAD[name])
    assert caught.value.code == "invalid"
    assert caught.value.next_step
