"""With etcd authentication, a user without write access gets an error that says how to fix it."""

from __future__ import annotations

import base64
import json
from http.client import HTTPConnection
from pathlib import Path

import pytest
from tests.support.ledger.servers import has_etcd, run_etcd

from waggle.base.errors import WaggleError
from waggle.core.ledger.etcd_backend import PASSWORD_VARIABLE, EtcdLedger

SPACE, PASSWORD = "main", "open sesame"


def _call_auth_api(address: str, endpoint: str, **fields: object) -> None:
    connection = HTTPConnection(address.removeprefix("etcd://"))
    connection.request("POST", f"/v3/auth/{endpoint}", json.dumps(fields))
    assert connection.getresponse().status == 200
    connection.close()


def _enable_auth(address: str) -> None:
    """Add two users: `bee` has full access to the project `mine`, and `wasp` can only read it."""
    first, last = (base64.b64encode(key).decode() for key in (b"waggle/mine/", b"waggle/mine0"))
    for user, role, permission_type in (
        ("root", "root", None),
        ("bee", "write", 2),
        ("wasp", "read", 0),
    ):
        _call_auth_api(address, "user/add", name=user, password=PASSWORD)
        _call_auth_api(address, "role/add", name=role)
        if permission_type is not None:
            perm = {"permType": permission_type, "key": first, "range_end": last}
            _call_auth_api(address, "role/grant", name=role, perm=perm)
        _call_auth_api(address, "user/grant", user=user, role=role)
    _call_auth_api(address, "enable")


def test_refusal_is_reported_and_writes_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    if not has_etcd():
        pytest.skip("etcd is not installed (Debian: etcd-server): its users are NOT tested")
    with run_etcd(tmp_path) as address:
        _enable_auth(address)
        monkeypatch.setenv(PASSWORD_VARIABLE, PASSWORD)
        bee = EtcdLedger(f"{address}/mine", SPACE, {"user": "bee"})
        bee.initialize({})
        bee.put("a", b"1", None)
        wasp = EtcdLedger(f"{address}/mine", SPACE, {"user": "wasp"})
        assert wasp.get("a") == b"1"
        anonymous = EtcdLedger(f"{address}/mine", SPACE, {})
        other_project = EtcdLedger(f"{address}/other", SPACE, {"user": "bee"})
        for ledger in (wasp, anonymous, other_project):
            with pytest.raises(WaggleError, match=r"refused the request: etcdserver: ") as refused:
                ledger.put("a", b"2", b"1")
            assert refused.value.code == "unreachable"
            assert PASSWORD_VARIABLE in refused.value.next_step
        bee._token = "expired"  # noqa: S105, SLF001 - as if five minutes had passed
        bee.put("a", b"2", b"1")
        monkeypatch.setenv(PASSWORD_VARIABLE, "wrong")
        with pytest.raises(WaggleError, match="invalid user ID or password"):
            EtcdLedger(f"{address}/mine", SPACE, {"user": "bee"}).get("a")
