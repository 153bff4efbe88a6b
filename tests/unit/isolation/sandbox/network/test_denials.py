"""The lines that a summary offers allow exactly what was denied."""

from __future__ import annotations

from waggle.isolation.sandbox.network import denials
from waggle.workqueue.settings.policy import parse_policy

DENIED = ("a.test", "b.test:8443", "[2001:db8::1]", "localhost:5432", "127.0.0.1:80")


def test_the_offered_lines_allow_the_denied_hosts_and_keep_the_others() -> None:
    lines = denials.build_settings_lines(DENIED, ["*.kept.test"], [6379])
    settings = parse_policy("\n".join(lines).encode())
    assert settings.network == ("*.kept.test", *DENIED[:3])
    assert settings.ports == (6379, 5432, 80)
    assert not denials.drop_allowed(DENIED, settings.network, settings.ports)


def test_a_host_stays_until_the_settings_allow_it() -> None:
    assert denials.drop_allowed(DENIED, ["*.test"], [80]) == list(DENIED[1:4])
    assert denials.drop_allowed(DENIED, None, []) == list(DENIED[3:])


def test_no_line_opens_a_container_engine() -> None:
    assert not denials.build_settings_lines(["localhost:2375", "docker.test:2376"])
