"""The shared HTTP client against a scripted server."""

from __future__ import annotations

import gzip
import socket
import traceback
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from email.utils import formatdate
from pathlib import Path

import httpx
import pytest
from msgspec.structs import replace
from tests.conftest import START_MS, FakeClock, git
from tests.support.forge.scripted import Reply, ScriptedServer, run_scripted_server
from tests.support.sync.hosts import write_self_signed_certificate

from waggle.base.errors import WaggleError
from waggle.base.git.subprocess_git import Git
from waggle.forge import http, http_cache, http_transport, rate_limit
from waggle.forge.driver import CHECK_LOG_BYTES_MAX
from waggle.forge.drivers.github import GitHubDriver
from waggle.forge.errors import ForgeError
from waggle.forge.http import HttpClient, HttpOptions
from waggle.forge.model import ForgeLocation
from waggle.forge.pacer import Pacer
from waggle.forge.tokens import Token
from waggle.isolation.catalog.forges import ForgeKind
from waggle.isolation.sandbox.network import hosts, http_clients

SECRET = "not-a-real-token"  # noqa: S105 - only the scripted server sees it
FORGE_NOW_S = 1_000_000_000
"""The forge's clock, which is far from the device's."""
DATE = {"Date": formatdate(FORGE_NOW_S, usegmt=True)}


class Device:
    """Opens clients that share only a cache directory, as separate processes do."""

    def __init__(self, server: ScriptedServer, cache_dir: Path, stack: ExitStack) -> None:
        self.server, self.cache_dir, self.stack = server, cache_dir, stack
        self.clock = FakeClock()
        self.environ: dict[str, str] = {}
        self.pacer = Pacer()

    def open(
        self, kind: ForgeKind = "github", *, url: str = "", secret: str = SECRET, dry: bool = False
    ) -> HttpClient:
        options = HttpOptions(
            now_ms=self.clock,
            sleep_s=lambda seconds: self.clock.advance_ms(round(seconds * 1000)),
            environ=self.environ,
            cache_dir=str(self.cache_dir),
            is_dry_run=dry,
            page_size=2,
            pacer=self.pacer,
        )
        location = ForgeLocation(kind=kind, url=url or self.server.url, repository="o/r")
        client = HttpClient(location, Token(secret), options)
        self.stack.callback(client.close)
        return client

    def allow_pauses(self) -> list[float]:
        """Wait out short limits from now on, and return the list of the pauses."""
        pauses: list[float] = []

        def pause(seconds: float) -> bool:
            pauses.append(seconds)
            self.clock.advance_ms(round(seconds * 1000))
            return True

        self.pacer = Pacer(pause)
        return pauses

    def get(self) -> object:
        return self.open().get("/x", object)

    def post(self) -> object:
        return self.open().send("POST", "/x", dict[str, int], {})


@pytest.fixture
def device(tmp_path: Path) -> Iterator[Device]:
    with ExitStack() as stack:
        yield Device(stack.enter_context(run_scripted_server()), tmp_path / "cache", stack)


def catch_error(call: Callable[[], object]) -> ForgeError:
    with pytest.raises(ForgeError) as caught:
        call()
    assert SECRET not in "".join(traceback.format_exception(caught.value)) + caught.value.detail
    return caught.value


@pytest.mark.parametrize(
    ("reply", "on_read", "on_write"),
    [
        (Reply({"message": f"bad {SECRET}\x1b[2J"}, 401), "bad_token", "bad_token"),
        (Reply({"error": "insufficient_scope"}, 403), "missing_scope", "missing_scope"),
        (Reply(status=410), "not_found", "not_found"),
        (Reply({"errors": [{"field": SECRET}]}, 422), "rejected", "rejected"),
        (Reply(b"<html>", 502), "unreachable", "unknown_outcome"),
        (Reply(status=0), "unreachable", "unknown_outcome"),
        (Reply(b"{", headers={"Content-Length": "9"}), "unreachable", "unknown_outcome"),
        (Reply(b"<html>Sign in"), "bad_response", "unknown_outcome"),
        (Reply(status=302), "bad_response", "bad_response"),
    ],
)
def test_failures_are_told_apart_and_never_retried(
    device: Device, reply: Reply, on_read: str, on_write: str
) -> None:
    for call, failure in ((device.get, on_read), (device.post, on_write)):
        device.server.expect(reply, Reply({}))
        error = catch_error(call)
        assert (error.failure, len(device.server.requests)) == (failure, 1)
        assert error.kind.definite == (failure != "unknown_outcome")
        assert error.message.isprintable()


def test_a_write_to_a_forge_that_is_down_certainly_did_not_happen(device: Device) -> None:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        client = device.open(url=f"http://127.0.0.1:{unused.getsockname()[1]}")
        assert catch_error(lambda: client.send("POST", "/x", object)).failure == "unreachable"


def test_a_missing_repository_does_not_look_like_a_deleted_issue(device: Device) -> None:
    def read_issue() -> object:
        return device.open().get_optional("/repos/o/r/issues/1", object)

    assert catch_error(read_issue).failure == "missing_repository"
    device.server.expect(Reply(status=404), Reply({}))
    assert read_issue() is None


def test_responses_are_cached_between_processes_but_not_between_tokens(device: Device) -> None:
    device.server.expect(Reply([1], headers={"ETag": '"a"'}), Reply(status=304), Reply([2]))
    assert [device.get(), device.get(), device.open(secret=SECRET * 2).get("/x", object)] == [
        [1], [1], [2],
    ]  # fmt: skip
    conditions = [headers.get("if-none-match") for headers in device.server.request_headers]
    assert conditions == [None, '"a"', None]
    [path] = device.cache_dir.iterdir()
    assert SECRET not in path.name + path.read_text()
    assert device.cache_dir.stat().st_mode & 0o077 == 0
    path.write_text("{damaged")
    device.server.expect(Reply([3]))
    assert device.get() == [3]


def test_a_dry_run_writes_no_cache(device: Device) -> None:
    device.server.expect(Reply([1], headers={"ETag": '"a"'}))
    device.open(dry=True).get("/x", object)
    assert not device.cache_dir.exists()


def test_the_cache_is_bounded(device: Device, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(http_cache, "CACHE_FILES_MAX", 2)
    device.server.expect(*[Reply(headers={"ETag": '"a"'})] * 4)
    client = device.open()
    for number in range(4):
        client.get(f"/{number}", object)
    client.close()
    assert len(list(device.cache_dir.iterdir())) == 2


def test_only_the_query_of_a_next_link_is_followed(device: Device) -> None:
    with run_scripted_server() as other:
        link = f'<{other.url}/y?page=9>; rel="last", <{other.url}/y?after=a%3D&page=2>; rel="next"'
        device.server.expect(Reply([], headers={"Link": link}), Reply([1]))
        assert device.open().get_pages("/x", int, {"state": "open"}) == [1]
        assert other.requests == []
    assert device.server.requests[1] == "GET /api/v3/x?state=open&per_page=2&after=a%3D&page=2"


def test_a_page_after_an_unchanged_full_page_is_found(device: Device) -> None:
    device.server.expect(Reply([1, 2], headers={"ETag": '"a"'}), Reply(status=304), Reply([3]))
    assert [device.open().get_pages("/x", int) for _ in range(2)] == [[1, 2], [1, 2, 3]]


def test_an_endless_list_is_an_error(device: Device, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(http, "PAGES_MAX", 3)
    device.server.expect(*[Reply([1], headers={"X-Next-Page": "2"})] * 4)
    assert "3 pages" in catch_error(lambda: device.open().get_pages("/x", int)).message


@pytest.mark.parametrize(
    ("status", "headers", "wait_s"),
    [
        (429, {"Retry-After": "120"}, 120),
        (403, {"Retry-After": "7"}, 7),
        (429, {"Retry-After": formatdate(FORGE_NOW_S + 30, usegmt=True)}, 30),
        (403, {"X-RateLimit-Remaining": "0", "X-RateLimit-Reset": str(FORGE_NOW_S + 900)}, 900),
        (429, {"RateLimit-Remaining": "0", "RateLimit-Reset": str(FORGE_NOW_S + 9)}, 9),
        (429, {"Retry-After": "soon"}, 60),
        (429, {"Retry-After": "9" * 18}, rate_limit.WAIT_MS_MAX // 1000),
    ],
)
def test_the_next_process_respects_a_rate_limit(
    device: Device, status: int, headers: dict[str, str], wait_s: int
) -> None:
    device.server.expect(Reply({}, status, {**DATE, **headers}), Reply("ok"))
    error = catch_error(device.get)
    assert (error.failure, error.retry_at_ms) == ("rate_limited", START_MS + wait_s * 1000)
    device.clock.advance_ms(wait_s * 1000 - 1)
    assert (catch_error(device.get).failure, len(device.server.requests)) == ("rate_limited", 1)
    device.clock.advance_ms(1)
    assert device.get() == "ok"


def test_the_last_allowed_request_succeeds_and_no_other_is_sent(device: Device) -> None:
    limits = {"X-RateLimit-Remaining": "0", "X-RateLimit-Reset": str(FORGE_NOW_S + 5)}
    device.server.expect(Reply("ok", headers={**DATE, **limits}))
    assert device.get() == "ok"
    assert catch_error(device.get).retry_at_ms == START_MS + 5000


@pytest.mark.parametrize("kind", ["github", "gitlab", "gitea"])
def test_a_refused_write_is_sent_again_after_a_short_limit(device: Device, kind: ForgeKind) -> None:
    pauses = device.allow_pauses()
    refusal = Reply(b"Retry later", 429, {"Retry-After": "41"})
    device.server.expect(refusal, Reply({}, 429), Reply("ok"))
    assert (device.open(kind).send("POST", "/x", str, {}), pauses) == ("ok", [41, 120])


@pytest.mark.parametrize(
    ("retry_after_s", "expected"),
    [(0, [1] * rate_limit.RETRIES_MAX), (rate_limit.PAUSE_S_MAX + 1, [])],
)
def test_an_endless_or_long_limit_is_not_waited_out(
    device: Device, retry_after_s: int, expected: list[float]
) -> None:
    pauses = device.allow_pauses()
    refusal = Reply({}, 429, {"Retry-After": str(retry_after_s)})
    device.server.expect(*[refusal] * (len(expected) + 1))
    assert (catch_error(device.get).failure, pauses) == ("rate_limited", expected)


def test_only_a_caller_that_can_wait_leaves_the_reserve(device: Device) -> None:
    limits = {"RateLimit-Limit": "100", "RateLimit-Remaining": "20"}
    limits["RateLimit-Reset"] = str(FORGE_NOW_S + 30)
    device.server.expect(*[Reply("ok", headers={**DATE, **limits})] * 4)
    assert device.get() == device.get() == "ok"
    pauses = device.allow_pauses()
    assert (device.get(), pauses, device.pacer.has_seen_limit) == ("ok", [30], True)
    assert (device.get(), pauses) == ("ok", [30]), "the pause refilled nothing, so it was the last"


@pytest.mark.parametrize(("kind", "charged"), [("github", 1), ("gitlab", 2)])
def test_only_github_does_not_charge_for_an_unchanged_response(
    device: Device, kind: ForgeKind, charged: int
) -> None:
    device.server.expect(Reply("ok", headers={"ETag": "a"}), Reply(b"", 304))
    assert [device.open(kind).get("/x", str) for _ in range(2)] == ["ok", "ok"]
    assert (device.pacer.charged_requests, device.pacer.has_seen_limit) == (charged, False)


def test_waits_double_until_a_request_succeeds(device: Device) -> None:
    refusal = Reply({"message": "You have exceeded a secondary rate limit."}, 403)
    device.server.expect(refusal, refusal, Reply(), refusal)
    for wait_ms in (60_000, 120_000):
        assert catch_error(device.get).retry_at_ms == device.clock.now + wait_ms
        device.clock.advance_ms(wait_ms)
    device.get()
    assert catch_error(device.get).retry_at_ms == device.clock.now + 60_000


def test_writes_are_paced_and_capped(device: Device, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(GitHubDriver, "traits", replace(GitHubDriver.traits, hourly_writes_max=3))
    device.server.expect(*[Reply({})] * 5)
    for _ in range(3):
        device.post()
    assert device.clock.now == START_MS + 2000
    assert catch_error(device.post).retry_at_ms == START_MS + rate_limit.HOUR_MS
    assert device.get() == {}
    device.clock.now = START_MS + rate_limit.HOUR_MS
    assert device.post() == {}


def test_redirects_keep_the_token_on_the_forge(device: Device) -> None:
    device.server.expect(Reply(status=301, headers={"Location": "/renamed"}), Reply("ok"))
    assert device.get() == "ok"
    assert device.server.request_headers[1]["authorization"] == f"Bearer {SECRET}"
    device.server.expect(Reply(status=301, headers={"Location": "/renamed"}), Reply({}))
    assert catch_error(device.post).failure == "bad_response"
    with run_scripted_server() as other:
        device.server.expect(*[Reply(status=307, headers={"Location": other.url})] * 4)
        assert catch_error(device.get).failure == catch_error(device.post).failure == "bad_response"
        assert other.requests == []
        other.expect(Reply(b"x" * 200_000 + f"the end {SECRET}".encode()), Reply(status=500))
        log = device.open().read_log("/log")
        assert log.endswith("xthe end [token]")
        assert len(log) <= CHECK_LOG_BYTES_MAX
        assert SECRET not in str(other.request_headers)
        assert device.open().read_log("/log") == ""


def test_size_is_bounded_after_decompression(
    device: Device, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(http_transport, "RESPONSE_BYTES_MAX", 1000)
    device.server.expect(Reply(gzip.compress(b"1" * 1001), headers={"Content-Encoding": "gzip"}))
    assert "larger than 1,000 bytes" in catch_error(device.get).message


def test_a_silent_forge_times_out(device: Device, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(http_transport, "READ_TIMEOUT_S", 0.01)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        client = device.open(url=f"http://127.0.0.1:{silent.getsockname()[1]}")
        assert catch_error(lambda: client.get("/x", object)).failure == "unreachable"


def test_details_are_recalled_once_an_item_has_settled(device: Device) -> None:
    loads = iter(range(9))

    def recall(updated_s: int) -> int:
        device.server.expect(Reply(headers=DATE))
        client = device.open()
        client.get("/x", object)
        return client.recall("details", updated_s * 1000, int, lambda: next(loads))

    assert [recall(FORGE_NOW_S), recall(FORGE_NOW_S)] == [0, 1]
    assert [recall(FORGE_NOW_S - 9), recall(FORGE_NOW_S - 9), recall(FORGE_NOW_S - 8)] == [2, 2, 3]
    device.clock.advance_ms(http.RECALL_AGE_S_MAX * 1000)
    assert recall(FORGE_NOW_S - 8) == 4


def test_a_private_authority_is_trusted_only_if_configured(device: Device, tmp_path: Path) -> None:
    certificate = write_self_signed_certificate(tmp_path / "ca.pem")
    git(tmp_path, "init", "-q")
    with run_scripted_server(certificate) as server:

        def read() -> object:
            return device.open(url=server.url).get("/x", object)

        server.expect(Reply("ok"))
        assert "SSL_CERT_FILE" in catch_error(read).next_step
        git(tmp_path, "config", f"http.{server.url}/.sslCAInfo", certificate)
        device.environ = http_transport.apply_git_settings(
            Git(str(tmp_path / ".git")), f"{server.url}/o/r.git", {}
        )
        assert read() == "ok"
        device.environ = {"SSL_CERT_FILE": str(tmp_path / "missing")}
        with pytest.raises(WaggleError, match="cannot read the certificates"):
            read()


def test_the_users_proxy_is_used(
    device: Device, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with run_scripted_server() as proxy:
        device.environ = {"HTTP_PROXY": proxy.url.replace("://", "://ann:word@")}
        device.server.expect(*[Reply("direct")] * 3)
        proxy.expect(Reply("proxied"))
        assert device.get() == "direct"
        for module in (http_clients, hosts):
            monkeypatch.setattr(module, "is_loopback_host", lambda _host: False)
        assert device.get() == "proxied"
        assert proxy.request_headers[0]["proxy-authorization"] == "Basic YW5uOndvcmQ="
        git(tmp_path, "init", "-q")
        git(tmp_path, "config", "http.proxy", "")
        without_proxy = http_transport.apply_git_settings(
            Git(str(tmp_path / ".git")), "git@127.0.0.1:o/r", device.environ
        )
        for device.environ in (without_proxy, {**device.environ, "NO_PROXY": "127.0.0.1"}):  # noqa: B020 - it sets the attribute
            assert device.get() == "direct"
    with pytest.raises(WaggleError, match="not an HTTP proxy"):
        http_clients.find_proxy(httpx.URL(proxy.url), {"all_proxy": "socks5://127.0.0.1"}, "it")
