"""A public URL is one https origin, spelled as a browser sends it."""

from __future__ import annotations

import pytest

from waggle.base.errors import WaggleError
from waggle.interfaces.web.form_body import get_back_path
from waggle.interfaces.web.public_origin import parse_public_url


@pytest.mark.parametrize(
    ("url", "origin"),
    [
        ("https://desk.example.ts.net", "https://desk.example.ts.net"),
        ("HTTPS://Desk.Example.NET:443/", "https://desk.example.net"),
        ("https://desk:08443", "https://desk:8443"),
        ("https://bücher.example", "https://xn--bcher-kva.example"),
        ("https://192.0.2.1:8443", "https://192.0.2.1:8443"),
        ("https://[2001:DB8:0::1]", "https://[2001:db8::1]"),
    ],
)
def test_origin_is_normalized(url: str, origin: str) -> None:
    assert parse_public_url(url) == origin
    assert parse_public_url(origin) == origin


@pytest.mark.parametrize(
    ("url", "reason"),
    [
        ("", "https://"),
        ("desk.example.net", "https://"),
        ("http://desk.example.net", "https://"),
        ("https://", "no host"),
        ("https://desk/waggle", "path"),
        ("https://desk?", "query"),
        ("https://desk/#top", "fragment"),
        ("https://me:secret@desk", "user name"),
        ("https://desk:0", "port"),
        ("https://desk:65536", "port"),
        ("https://desk:https", "port"),
        ("https://[::1", "malformed"),
        ("https://*.example.net", "malformed"),
        ("https://desk..net", "malformed"),
        ("https://desk\\net", "malformed"),
        ("https://192.0.2", "malformed"),
        ("https://de\nsk", "control character"),
    ],
)
def test_anything_but_an_https_origin_is_refused(url: str, reason: str) -> None:
    with pytest.raises(WaggleError, match=reason) as raised:
        parse_public_url(url)
    assert raised.value.code == "usage"


@pytest.mark.parametrize("back", ["", "tasks", "//other", "/\\other", "/\t/other", "https://other"])
def test_a_form_cannot_lead_back_to_another_site(back: str) -> None:
    assert get_back_path({"back": [back]}) == "/"
