"""Entries of the allow-list have one canonical form, and match only what they name."""

from __future__ import annotations

import ipaddress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from waggle.isolation.sandbox.network import hosts
from waggle.isolation.sandbox.network.hosts import (
    AllowList,
    Destination,
    parse_destination,
    parse_rule,
)

LABELS = st.from_regex(r"[a-z][a-z0-9]{0,5}", fullmatch=True) | st.sampled_from(
    ["bücher", "straße", "пример", "例え"]
)
NAMES = st.lists(LABELS, min_size=2, max_size=4).map(".".join)
PORTS = st.integers(1, 65535)


def allows(entry: str, authority: str) -> bool:
    return parse_rule(entry).matches(parse_destination(authority))


@given(NAMES, st.data())
def test_case_trailing_dot_and_punycode_do_not_matter(name: str, data: st.DataObject) -> None:
    ascii_name = ".".join(
        label if label.isascii() else f"xn--{label.encode('punycode').decode()}"
        for label in name.split(".")
    )
    cased = "".join(
        char.upper() if char != "ß" and data.draw(st.booleans()) else char for char in name
    )
    spellings = st.sampled_from([name, f"{name}.", cased, ascii_name, f"{ascii_name.upper()}."])
    assert parse_rule(data.draw(spellings)).host == ascii_name
    assert allows(data.draw(spellings), f"{data.draw(spellings)}:443")


@given(NAMES, LABELS)
def test_only_a_wildcard_allows_subdomains(name: str, label: str) -> None:
    assert allows(f"*.{name}", f"{label}.{name}:443")
    assert allows(f"*.{name}", f"a.{label}.{name}:80")
    assert not allows(name, f"{label}.{name}:443")
    for other in (name, f"x{name}"):
        assert not allows(f"*.{name}", f"{other}:443")
    assert not allows(name, f"{name}.{label}:443")


@given(NAMES, PORTS, PORTS)
def test_ports(name: str, listed: int, requested: int) -> None:
    assert allows(f"{name}:{listed}", f"{name}:{listed}")
    assert allows(f"{name}:{listed}", f"{name}:{requested}") == (listed == requested)
    assert allows(name, f"{name}:{requested}") == (requested in {80, 443})


@given(st.ip_addresses(v=6), st.ip_addresses(v=4), PORTS)
def test_every_spelling_of_an_address_matches(
    v6: ipaddress.IPv6Address, v4: ipaddress.IPv4Address, port: int
) -> None:
    assert allows(f"[{v6.exploded.upper()}]:{port}", f"[{v6.compressed}]:{port}")
    assert allows(f"{v4}:{port}", f"[::ffff:{v4}]:{port}")


@given(st.text() | st.text("a1.:*[]-x0ß\u3002") | NAMES)
def test_any_text_is_rejected_or_has_a_stable_form(text: str) -> None:
    try:
        rule = parse_rule(text)
    except ValueError:
        return
    assert str(rule).isascii()
    assert parse_rule(str(rule)) == rule


@given(NAMES | st.ip_addresses().map(str) | st.just("localhost"), PORTS | st.just(443))
def test_the_suggested_entry_allows_what_was_denied(host: str, port: int) -> None:
    destination = Destination(hosts.normalize_host(host), port)
    assert parse_rule(destination.to_entry()).matches(destination)


@pytest.mark.parametrize(
    "entry",
    [
        "", "*", "*.", "a.*.test", "*a.test", "https://a.test", "a.test/x", "a b", "a,b", "a..test",
        "a.test..", "-a.test", "a.test:", "a.test:0", "a.test:65536", "a.test:٤٤٣", "a.test\n",
        "127.1", "2130706433", "0x7f000001", "010.0.0.1", "10.0.0.0/8", "*.10.0.0.1", "[a.test]",
        "fe80::1%lo", "localhost", "127.0.0.1", "::1", "open", "a" * 64 + ".test", "a." * 127 + "b",
    ],
)  # fmt: skip
def test_invalid_entries(entry: str) -> None:
    with pytest.raises(ValueError, match="is not a valid host: "):
        hosts.parse_rules([entry])


def test_an_error_does_not_repeat_a_password() -> None:
    with pytest.raises(ValueError, match=r"'https://\*\*\*@a.test'"):
        hosts.parse_rules(["https://me:hunter2@a.test"])


@pytest.mark.parametrize(
    ("address", "by_wildcard", "by_name", "by_setting"),
    [
        ("93.184.216.34", True, True, True),
        ("10.0.0.1", False, True, True),
        ("fd00::1", False, True, True),
        ("127.0.0.2", False, False, True),
        ("::ffff:127.0.0.1", False, False, True),
        ("169.254.1.1", False, False, False),
        ("64:ff9b::a9fe:101", False, False, False),
        ("fe80::1", False, False, False),
        ("::", False, False, False),
    ],
)
def test_where_a_name_may_lead(
    address: str, *, by_wildcard: bool, by_name: bool, by_setting: bool
) -> None:
    destination, name = Destination("a.b.test", 443), hosts.parse_rules(["a.b.test"])
    wildcard = hosts.parse_rules(["*.b.test"])
    assert AllowList(wildcard).allows_address(destination, address) == by_wildcard
    assert AllowList(name).allows_address(destination, address) == by_name
    assert AllowList((), name).allows_address(destination, address) == by_setting
    listed = parse_rule(f"[{address}]:443" if ":" in address else f"{address}:443")
    assert AllowList((*wildcard, listed)).allows_address(destination, address)


def test_hosts_from_another_device_are_shown_only_if_valid() -> None:
    assert hosts.filter_valid_entries(["A.test", "\x1b[2J run this", "a.test"]) == ("a.test",)
