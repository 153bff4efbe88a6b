"""The HTTP client that the drivers share: pagination, caching, rate limits and errors.

A request is repeated only if the forge has refused it: with a renewed token, or after a short rate
limit. Otherwise the next round is the retry, and it looks before it writes.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from typing import Any, TypeAlias
from urllib.parse import parse_qsl

import httpx
import msgspec

from waggle.base.utils.debug import log_debug
from waggle.base.utils.http_times import parse_http_date
from waggle.base.utils.model import Model
from waggle.base.utils.parsing import decode_json
from waggle.base.utils.text import sanitize_line
from waggle.forge import errors, rate_limit
from waggle.forge.driver import CHECK_LOG_BYTES_MAX
from waggle.forge.errors import ForgeError
from waggle.forge.http_cache import HttpCache
from waggle.forge.http_transport import HttpTransport, Response, TransportError
from waggle.forge.model import ForgeLocation
from waggle.forge.pacer import Pacer
from waggle.forge.rate_limit import RateLimitState
from waggle.forge.tokens import Token

PAGE_SIZE = 100
PAGES_MAX = 200
REDIRECTS_MAX = 5
SETTLE_MS = 2000
"""Forges count in seconds, so an item can change again without a new time of update."""
RECALL_AGE_S_MAX = 600

Params: TypeAlias = Mapping[str, str | int]

_NEXT_LINK = re.compile(r'<[^<>?]*\?([^<>]*)>\s*;\s*rel="?next\b')
_PAGE_HEADERS = ("link", "x-next-page", "x-total-count")
_RATE_LIMIT_KEY = "rate limit"
_DECODE_ERRORS = (msgspec.DecodeError, UnicodeDecodeError, RecursionError)


class HttpOptions(Model, frozen=True, kw_only=True):
    """The surroundings of an `HttpClient`."""

    now_ms: Callable[[], int]
    sleep_s: Callable[[float], object]
    environ: Mapping[str, str] = {}
    """The source of the proxy and CA settings."""
    cache_dir: str | None = None
    is_dry_run: bool = False
    """Whether to leave the cache on disk unchanged."""
    page_size: int = PAGE_SIZE
    pacer: Pacer = msgspec.field(default_factory=Pacer)


class _CachedResponse(Model, frozen=True):
    etag: str
    headers: dict[str, str]
    body: bytes


class _Recalled[T](Model, frozen=True):
    updated_ms: int
    loaded_ms: int
    value: T


class HttpClient:
    """Calls the API of one repository's forge. Use it from one thread at a time.

    A `path` is relative to the API's root, or a full URL on its host. A `result_type` is anything
    that msgspec can decode. Every failure is a `ForgeError` that does not contain the token.
    """

    def __init__(self, location: ForgeLocation, token: Token, options: HttpOptions) -> None:
        self.location = location
        self.repository_path = location.traits.build_repository_path(location.repository)
        self.headers = {"Accept": "application/json"}
        """Sent with every request to the forge. A driver may change them."""
        self._token = token
        self._options = options
        self._api_url = httpx.URL(location.api_url)
        self._transport = HttpTransport(options.environ, options.now_ms)
        scope = f"{location.api_url}\0{token.secret}"
        self._cache = HttpCache(options.cache_dir, scope, is_read_only=options.is_dry_run)
        self._has_seen_repository = False
        self._forge_time_ms = 0

    def close(self) -> None:
        self._transport.close()
        self._cache.prune()

    # --- reading ---------------------------------------------------------------------------------

    def get[T](self, path: str, result_type: type[T], params: Params | None = None) -> T:
        """Read a resource, with a conditional request if it is in the cache."""
        return self._decode(f"GET {path}", self._get(path, params).body, result_type)

    def get_optional[T](
        self, path: str, result_type: type[T], params: Params | None = None
    ) -> T | None:
        """Read a resource, or return None if the repository has no such thing."""
        try:
            return self.get(path, result_type, params)
        except ForgeError as error:
            if error.failure == "not_found":
                return None
            raise

    def get_pages[T](
        self,
        path: str,
        item_type: type[T],
        params: Params | None = None,
        *,
        field: str = "",
        until_empty: bool = False,
    ) -> list[T]:
        """Return the items of all pages; see `iter_pages`."""
        pages = self.iter_pages(path, item_type, params, field=field, until_empty=until_empty)
        return [item for page in pages for item in page]

    def iter_pages[T](
        self,
        path: str,
        item_type: type[T],
        params: Params | None = None,
        *,
        field: str = "",
        until_empty: bool = False,
    ) -> Iterator[list[T]]:
        """Yield the pages of a list.

        `field` names the list if each page is an object. `until_empty` is for endpoints whose
        headers do not announce the next page.
        """
        size = self._options.page_size
        first = {**(params or {}), self.location.traits.page_size_parameter: size}
        page_type: Any = list[item_type] | None  # type: ignore[valid-type]  # Go encodes [] as null
        if field:
            page_type = msgspec.defstruct("Page", [(field, page_type)])
        query: Params = {**first, "page": 1}
        count = 0
        for number in range(1, PAGES_MAX + 1):
            response = self._get(path, query)
            page = self._decode(f"GET {path}", response.body, page_type)
            items: list[T] = (getattr(page, field) if field else page) or []
            count += len(items)
            yield items
            if link := _NEXT_LINK.search(response.headers.get("link", "")):
                # Only the query is used, so that a link cannot lead to another host or resource.
                query = {**first, **dict(parse_qsl(link[1]))}
            elif _may_have_next_page(response, len(items), count, size) or (until_empty and items):
                query = {**first, "page": number + 1}
            else:
                return
        reason = f"the list has more than {PAGES_MAX} pages"
        raise errors.make_bad_response_error(self.location, f"GET {path}", reason)

    def recall[T](
        self,
        key: str,
        updated_ms: int,
        result_type: type[T],
        load: Callable[[], T],
        *,
        age_s_max: int = RECALL_AGE_S_MAX,
    ) -> T:
        """Return the details of an item from `load`, or from the cache if the item is unchanged.

        `updated_ms` is the item's time of update. Not every change moves it, so a cached value is
        used for at most `age_s_max`.
        """
        key, now_ms = f"{self.repository_path} {key}", self._options.now_ms()
        cached = self._cache.read(key, _Recalled[result_type])  # type: ignore[valid-type]
        is_fresh = cached is not None and 0 <= now_ms - cached.loaded_ms < age_s_max * 1000
        if cached is not None and is_fresh and cached.updated_ms == updated_ms:
            return cached.value
        is_settled = self.has_settled(updated_ms)
        value = load()
        if is_settled:
            self._cache.write(key, _Recalled(updated_ms, now_ms, value))
        return value

    def has_settled(self, updated_ms: int, lag_ms: int = 0) -> bool:
        """Return whether the next change to an item will move its time of update, `updated_ms`.

        `lag_ms` is how long after an update the forge leaves that time alone.
        """
        return 0 < updated_ms <= self._forge_time_ms - SETTLE_MS - lag_ms

    def read_log(self, path: str) -> str:
        """Return the end of a text, or "" if it is gone. It may be stored on another host."""
        try:
            response = self._request("GET", path, tail_bytes=CHECK_LOG_BYTES_MAX)
        except ForgeError as error:
            if error.failure == "not_found":
                return ""
            raise
        return self.redact_token(response.body.decode(errors="replace"))

    # --- writing ---------------------------------------------------------------------------------

    def send[T](
        self,
        method: str,
        path: str,
        result_type: type[T],
        body: object = None,
        *,
        is_write: bool = True,
    ) -> T:
        """Send `body` as JSON and decode the response. Pass `object` to ignore the response.

        A GraphQL query is a POST that is not a write.
        """
        data = None if body is None else msgspec.json.encode(body)
        response = self._request(method, path, body=data, is_write=is_write)
        try:
            return self._decode(f"{method} {path}", response.body or b"null", result_type)
        except ForgeError:
            if not is_write:
                raise
            raise errors.make_outage_error(
                self.location,
                f"{method} {path}",
                "its response is malformed",
                may_have_written=True,
            ) from None

    # --- one request -----------------------------------------------------------------------------

    def _get(self, path: str, params: Params | None) -> Response:
        """Return a response whose body comes from the cache if its status is 304."""
        key = f"{path}?{httpx.QueryParams(params)}"
        cached = self._cache.read(key, _CachedResponse)
        response = self._request("GET", path, params, etag=cached.etag if cached else "")
        if cached and response.status == 304:
            return Response(status=304, headers=cached.headers, body=cached.body)
        if etag := response.headers.get("etag"):
            kept = {name: response.headers.get(name, "") for name in _PAGE_HEADERS}
            if etag.isascii():
                self._cache.write(key, _CachedResponse(etag, kept, response.body))
        return response

    def _request(
        self,
        method: str,
        path: str,
        params: Params | None = None,
        *,
        body: bytes | None = None,
        etag: str = "",
        is_write: bool = False,
        tail_bytes: int = 0,
    ) -> Response:
        """Send a request when the rate limit allows it, and again if a short limit refuses it."""
        retries = 0
        while True:
            self._wait_for_turn(is_write=is_write)
            try:
                return self._request_once(
                    method, path, params, body=body, etag=etag, is_write=is_write,
                    tail_bytes=tail_bytes,
                )  # fmt: skip
            except ForgeError as error:
                if error.failure != "rate_limited" or retries == rate_limit.RETRIES_MAX:
                    raise
            retries += 1

    def _request_once(
        self,
        method: str,
        path: str,
        params: Params | None,
        *,
        body: bytes | None,
        etag: str,
        is_write: bool,
        tail_bytes: int,
        may_renew: bool = True,
    ) -> Response:
        """Send a request, follow its redirects, and raise unless it succeeds."""
        request = f"{method} {path}"
        url = httpx.URL(self.location.api_url + path if path[0] == "/" else path)
        url = url.copy_merge_params(params) if params else url
        headers = {**self.headers, "Authorization": f"Bearer {self._token.secret}"}
        if body is not None:
            headers["Content-Type"] = "application/json"
        if etag:
            headers["If-None-Match"] = etag
        for _ in range(REDIRECTS_MAX + 1):
            if (url.scheme, url.netloc) == (self._api_url.scheme, self._api_url.netloc):
                try:
                    response = self._transport.exchange(
                        method, url, headers, body, tail_bytes=tail_bytes
                    )
                except TransportError as error:
                    raise errors.make_outage_error(
                        self.location, request, self.clean_text(str(error)),
                        may_have_written=is_write and error.was_sent,
                    ) from None  # fmt: skip
                if response.status == 401 and may_renew and self._token.renew():
                    return self._request_once(
                        method, path, params, body=body, etag=etag, is_write=is_write,
                        tail_bytes=tail_bytes, may_renew=False,
                    )  # fmt: skip
                self._check_response(method, path, response, is_write=is_write)
            else:
                response = self._download_from_other_host(request, url, tail_bytes)
            if response.status < 300 or response.status == 304:
                return response
            # Any other redirect would turn a write into a GET that seems to succeed.
            if "location" not in response.headers or (
                method != "GET" and response.status not in {307, 308}
            ):
                break
            try:
                url = url.join(response.headers["location"])
            except httpx.InvalidURL, ValueError:
                break  # reported below
        raise errors.make_redirect_error(self.location, request)

    def _download_from_other_host(self, request: str, url: httpx.URL, tail_bytes: int) -> Response:
        """Fetch a log without the token. A failure counts as a missing log, not as an outage."""
        if not tail_bytes or url.scheme not in {"https", self._api_url.scheme}:
            reason = f"it leads to {url.scheme}://{url.netloc.decode()}, which gets no token"
            raise errors.make_bad_response_error(self.location, request, self.clean_text(reason))
        try:
            response = self._transport.exchange("GET", url, {}, tail_bytes=tail_bytes)
            if response.status < 400:
                return response
            reason = f"HTTP {response.status}"
        except TransportError as error:
            reason = str(error)
        detail = self.clean_text(f"{url.host}: {reason}")
        log_debug("forge", f"{request}: {detail}")
        raise errors.make_refusal_error(self.location, request, 404, detail, self._token.source)

    def _read_rate_limit(self) -> RateLimitState:
        return self._cache.read(_RATE_LIMIT_KEY, RateLimitState) or RateLimitState()

    def _wait_for_turn(self, *, is_write: bool) -> None:
        """Wait out a short rate limit, raise during a long one, and keep writes apart."""
        traits, pacer = self.location.traits, self._options.pacer
        state, now_ms = self._read_rate_limit(), self._options.now_ms()
        if end_ms := rate_limit.find_block_end_ms(state, traits, now_ms, is_write=is_write):
            if not self._try_pause(end_ms - now_ms):
                raise errors.make_rate_limit_error(self.location, end_ms)
        elif state.reserved_until_ms > now_ms:
            self._try_pause(state.reserved_until_ms - now_ms)  # or else the reserve is used
        pacer.keep_lease(0)  # reading many issues can take longer than the lease lasts
        if is_write and traits.write_interval_ms:
            state, now_ms = self._read_rate_limit(), self._options.now_ms()
            if delay_ms := rate_limit.compute_write_delay_ms(state, traits, now_ms):
                self._options.sleep_s(delay_ms / 1000)
            state = rate_limit.record_write(state, traits, self._options.now_ms())
            self._cache.write(_RATE_LIMIT_KEY, state)

    def _try_pause(self, wait_ms: int) -> bool:
        """Sleep for `wait_ms` if that is short and the caller can wait. Return whether it did."""
        pacer, wait_s = self._options.pacer, wait_ms / 1000
        if wait_s > rate_limit.PAUSE_S_MAX:
            return False
        # The lease is in git, which the same limit may block until the pause is over.
        pacer.keep_lease(wait_s)
        return pacer.pause(wait_s)

    def _check_response(
        self, method: str, path: str, response: Response, *, is_write: bool
    ) -> None:
        """Record what a response says about rate limits, and raise if it is an error."""
        request, status, headers = f"{method} {path}", response.status, response.headers
        log_debug("forge", f"{request}: {status}")
        detail = self.clean_text(_extract_detail(response.body)) if status >= 400 else ""
        before = self._read_rate_limit()
        state = rate_limit.record_response(before, status, headers, detail, self._options.now_ms())
        if state != before:
            self._cache.write(_RATE_LIMIT_KEY, state)
        pacer = self._options.pacer
        pacer.has_seen_limit |= rate_limit.shows_limit(status, headers)
        if status != 304 or not self.location.traits.is_not_modified_free:
            pacer.charged_requests += 1
        self._forge_time_ms = parse_http_date(headers.get("date", "")) or 0
        is_in_repository = f"{path}/".startswith(f"{self.repository_path}/")
        if status < 400:
            self._has_seen_repository |= is_in_repository
            return
        if rate_limit.is_rate_limited(status, headers, detail):
            raise errors.make_rate_limit_error(self.location, state.blocked_until_ms)
        if status >= 500 or status == 408:
            reason = f"HTTP {status} {detail}".strip()
            raise errors.make_outage_error(
                self.location, request, reason, may_have_written=is_write, status=status
            )
        if status == 404 and path == self.repository_path:
            raise errors.make_missing_repository_error(self.location)
        if status == 404 and is_in_repository and not self._has_seen_repository:
            # Without this, a repository that the token lost would look like deleted issues.
            self._get(self.repository_path, None)
        raise errors.make_refusal_error(self.location, request, status, detail, self._token.source)

    def _decode[T](self, request: str, body: bytes, result_type: type[T]) -> T:
        try:
            return decode_json(body, result_type)
        except _DECODE_ERRORS as error:
            reason = self.clean_text(str(error))
            raise errors.make_bad_response_error(self.location, request, reason) from None

    def redact_token(self, text: str) -> str:
        """Return `text` without the token."""
        return self._token.redact(text)

    def clean_text(self, text: str) -> str:
        """Make text from the network fit for an error message."""
        return sanitize_line(self.redact_token(text), 300)


def _may_have_next_page(response: Response, page_items: int, all_items: int, size: int) -> bool:
    """Return whether a page without a `next` link may have a successor."""
    if not page_items:
        return False
    total = response.headers.get("x-total-count", "")
    return (
        bool(response.headers.get("x-next-page"))
        or (total.isdecimal() and len(total) < 20 and all_items < int(total))
        # An ETag covers only the body, so a full last page stays unchanged when another is added.
        or (response.status == 304 and page_items >= size)
    )


def _extract_detail(body: bytes) -> str:
    """Return the explanation in an error response of any of the forges."""
    try:
        fields = msgspec.json.decode(body, type=dict[str, Any])
    except _DECODE_ERRORS:
        return ""  # a proxy's HTML page
    parts = [fields.get(name) for name in ("message", "error", "error_description", "errors")]
    return "; ".join(
        part if isinstance(part, str) else msgspec.json.encode(part).decode()
        for part in parts
        if part
    )
