"""What the calls of one process share: connections, turns, pauses and refused schemas."""

import asyncio
import json
import ssl
import subprocess
import sys
import threading
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from tests.support import model_server as mock
from tests.support.model_server import Held, LlamaServer, run_model_server
from tests.support.model_vendors import OpenRouter
from tests.support.sync.hosts import write_self_signed_certificate

from waggle.agents.command_lines import resolve_agent_spec
from waggle.agents.runs import availability, endpoint_calls, endpoint_pace
from waggle.agents.runs.endpoint_calls import EndpointCall, call_endpoint, find_pause
from waggle.agents.runs.endpoint_thread import stop_endpoint_thread

SCHEMA = '{"type":"integer"}'
UNKNOWN_REFUSAL = mock.raw(400, {"error": {"message": "Not like this."}})


class Caller:
    def __init__(self, server, agent="openai:m"):
        self.endpoint = resolve_agent_spec(f"{agent} --base-url {server.base_url}").endpoint
        self.environ = getattr(server, "environ", {})
        self.warnings = []

    async def call(self, prompt="Which?", timeout_s=120, schema=None):
        """Return the reply's text, or the kind of its failure."""
        call = EndpointCall(
            endpoint=self.endpoint,
            prompt=prompt,
            environ=self.environ,
            now_ms=lambda: 0,
            timeout_s=timeout_s,
            schema=schema,
            on_warning=self.warnings.append,
        )
        reply = await call_endpoint(call)
        return reply.failure.kind if reply.failure else reply.text

    def ask(self, *arguments, **options):
        return asyncio.run(self.call(*arguments, **options))

    def ask_together(self, count, **options):
        async def gather():
            return await asyncio.gather(*(self.call(f"Row {n}", **options) for n in range(count)))

        return set(asyncio.run(gather()))

    @property
    def pause(self):
        failure = find_pause(self.endpoint, self.environ)
        return failure and failure.kind


@pytest.fixture(autouse=True)
def shorten_waits(monkeypatch):
    monkeypatch.setattr(endpoint_calls, "RETRY_DELAYS_S", (0, 0, 0))
    monkeypatch.setattr(endpoint_pace, "_BACKOFF_S", (0.01,))
    yield
    stop_endpoint_thread()


@pytest.fixture
def server():
    with run_model_server(LlamaServer(), lambda _: mock.text("42")) as running:
        yield running


def reply_first_with(server, *replies):
    remaining = iter(replies)
    server.script = lambda _: next(remaining, mock.text("42"))


@pytest.mark.parametrize("refusal", [mock.rate_limit(), mock.raw(503, {}, {"Retry-After": "0"})])
def test_short_waits_use_no_retry_and_give_one_warning(server, refusal):
    reply_first_with(server, *[refusal] * 6)
    caller = Caller(server)
    assert (caller.ask(), len(caller.warnings), caller.pause) == ("42", 1, None)


@pytest.mark.parametrize(
    ("refusal", "kind", "requests_max"),
    [
        (mock.insufficient_quota(), "credit", 1),
        (mock.raw(401), "login", 1),
        (mock.rate_limit(3600), "limit", 1),
        (mock.rate_limit(0), "limit", 4),
        (mock.server_error(503), "busy", 11),
        (mock.raw(0), "lost", 8),
    ],
)
def test_outage_ends_waiting_calls_and_a_reply_ends_the_pause(
    server, monkeypatch, refusal, kind, requests_max
):
    monkeypatch.setattr(endpoint_pace, "COLD_PATIENCE_S", 0)
    server.script = lambda _: refusal
    caller = Caller(server, "openai:m --concurrency 1")
    assert caller.ask_together(50) == {kind}
    assert len(server.requests) <= requests_max
    assert (caller.pause, Caller(server, "openai:other").pause) == (kind, None)
    reply_first_with(server)
    assert (caller.ask(), caller.pause) == ("42", None)


def test_call_outlasts_a_long_wait_for_requests_in_flight(server, monkeypatch):
    monkeypatch.setattr(endpoint_pace, "SHORT_WAIT_MS_MAX", -1)  # every wait is a long one
    reply_first_with(server, OpenRouter.too_many_in_flight(0))
    assert Caller(server).ask() == "42"


def test_pause_lasts_until_the_servers_time_or_for_the_usual_length(server, monkeypatch):
    monkeypatch.setattr(availability, "PAUSE_S", 0)
    reply_first_with(server, mock.insufficient_quota(), mock.rate_limit(3600))
    caller = Caller(server)
    assert (caller.ask(), caller.pause) == ("credit", None)
    assert (caller.ask(), caller.pause) == ("limit", "limit")


def test_unknown_refusal_pauses_only_if_it_repeats_for_another_prompt(server):
    server.script = lambda _: UNKNOWN_REFUSAL
    caller = Caller(server)
    assert (caller.ask(), caller.ask(), caller.pause) == ("failed", "failed", None)
    assert (caller.ask("Which other?"), caller.pause) == ("failed", "failed")


def test_cancelled_calls_free_their_places_and_waiting_is_not_timed(server):
    held = Held(mock.text("late"))
    reply_first_with(server, held)
    caller = Caller(server, "openai:m --concurrency 1")

    async def give_up_waiting():
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(caller.call(timeout_s=0.001), 0.1)

    async def cancel_both():
        running = asyncio.create_task(caller.call())
        await asyncio.to_thread(held.wait_for_request)
        await asyncio.to_thread(asyncio.run, give_up_waiting())
        running.cancel()

    asyncio.run(cancel_both())
    assert (caller.ask(), len(server.requests)) == ("42", 2)


@pytest.mark.parametrize(
    ("agent", "expected"),
    [
        ("anthropic:m --api-key-env ANTHROPIC_CUSTOM_HEADERS", "Basic é:b"),
        ("anthropic:m", None),
        ("anthropic:m --api-key-env OTHER", "Bearer other"),
        ("openai:m", None),
    ],
)
def test_base_url_gets_only_the_key_and_headers_that_are_named(server, agent, expected):
    caller = Caller(server, agent)
    headers = "no header\n\n authorization : Basic é:b\r\n"
    caller.environ = {
        "ANTHROPIC_API_KEY": "k",
        "OTHER": "other",
        "ANTHROPIC_CUSTOM_HEADERS": headers,
    }
    caller.ask()
    sent = server.requests[0].headers.get("authorization")
    assert (sent and sent.encode("latin-1").decode()) == expected


def list_schema_uses(server):
    return ["response_format" in request.body for request in server.requests]


@pytest.mark.parametrize(
    ("refusal", "tries"),
    [(UNKNOWN_REFUSAL, 1), (mock.raw(200, {"error": {"code": 400}}), 1), (mock.server_error(), 4)],
)
def test_refused_schema_is_remembered_and_announced(server, refusal, tries):
    reply_first_with(server, *[refusal] * tries)
    caller = Caller(server)
    for schema in (SCHEMA, SCHEMA, '{"type":"number"}'):
        assert caller.ask(schema=schema) == "42"
    assert list_schema_uses(server) == [True] * tries + [False, False, True]
    assert sum("only in the prompt" in warning for warning in caller.warnings) == 1


@pytest.mark.parametrize("refusal", [UNKNOWN_REFUSAL, mock.server_error()])
def test_batch_survives_a_refused_schema(server, refusal):
    server.script = lambda sent: refusal if "response_format" in sent.body else mock.text("42")
    assert Caller(server).ask_together(12, schema=SCHEMA) == {"42"}


@pytest.mark.parametrize(
    ("replies", "uses"),
    [
        ([mock.server_error(503)] * 4, [True] * 5),
        ([mock.raw(404)], [True, True]),
        ([mock.context_length_exceeded()], [True, True]),
        ([UNKNOWN_REFUSAL] * 2, [True, False, True]),
    ],
)
def test_schema_is_kept_after_other_failures(server, replies, uses):
    reply_first_with(server, *replies)
    caller = Caller(server)
    assert caller.ask(schema=SCHEMA) != "42"
    assert caller.ask(schema=SCHEMA) == "42"
    assert list_schema_uses(server) == uses


# --- connections ---------------------------------------------------------------------------------


class KeepAliveHandler(BaseHTTPRequestHandler):
    """Replies with the number of its connection, unless the server has a fault left."""

    protocol_version = "HTTP/1.1"

    def handle(self):
        self.server.connections += 1
        self.number = self.server.connections
        with suppress(OSError):  # the client gave up
            super().handle()

    def do_GET(self):
        self.close_connection = True

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        fault = self.server.faults.pop(0) if self.server.faults else None
        self.close_connection = fault is not None
        if fault == "close":
            return
        choice = {"message": {"content": str(self.number)}, "finish_reason": "stop"}
        body = json.dumps({"choices": [choice], "usage": {"prompt_tokens": 50}}).encode()
        self.send_response_only(200)
        self.send_header("Content-Length", str(10**6 if fault else len(body)))
        self.end_headers()
        while fault == "whitespace" and not self.server.has_stopped.wait(0.01):
            self.wfile.write(b" ")
        self.wfile.write(body)


@pytest.fixture
def tls_server(tmp_path):
    certificate = write_self_signed_certificate(tmp_path / "server.pem")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate)
    with ThreadingHTTPServer(("127.0.0.1", 0), KeepAliveHandler) as running:
        running.socket = context.wrap_socket(running.socket, server_side=True)
        running.base_url = f"https://127.0.0.1:{running.server_port}/v1"
        running.environ = {"CURL_CA_BUNDLE": certificate}
        running.connections = 0
        running.faults = []
        running.has_stopped = threading.Event()
        threading.Thread(target=running.serve_forever, args=(0.01,), daemon=True).start()
        yield running
        running.has_stopped.set()
        running.shutdown()


@pytest.mark.parametrize(
    ("faults", "expected"),
    [
        ([None, "close"], ["1", "2"]),
        ([None, "close", "close"], ["1", "lost"]),
        ([None, "cut"], ["1", "lost"]),
        (["close"], ["lost", "2"]),
    ],
)
def test_request_is_repeated_only_if_a_kept_connection_gave_nothing(tls_server, faults, expected):
    tls_server.faults = list(faults)
    assert [Caller(tls_server).ask() for _ in expected] == expected


def test_whitespace_does_not_extend_the_time_limit(tls_server):
    tls_server.faults = [None, "whitespace"]
    caller = Caller(tls_server)
    assert (caller.ask(), caller.ask(timeout_s=0.3), caller.pause) == ("1", "silent", "silent")


def test_reply_is_kept_if_the_request_for_the_context_size_fails(tls_server):
    assert Caller(tls_server, "ollama:m").ask() == "1"


def test_connection_is_not_lent_to_a_call_that_does_not_trust_it(tls_server):
    caller = Caller(tls_server)
    assert caller.ask() == "1"
    caller.environ = {}
    assert caller.ask() == "lost"
    assert "SSL_CERT_FILE" in find_pause(caller.endpoint, {}).next_step


PROGRAM = """
import asyncio, gc, os, sys, threading
from waggle.agents.command_lines import resolve_agent_spec
from waggle.agents.runs.endpoint_calls import EndpointCall, call_endpoint

def ask():
    model = resolve_agent_spec("openai:m").endpoint
    call = EndpointCall(endpoint=model, prompt="?", environ=os.environ, now_ms=int, timeout_s=120)
    print(asyncio.run(call_endpoint(call)).text, flush=True)

ask()
thread = threading.Thread(target=ask)
thread.start()
thread.join()
if not os.fork():
    gc.collect()
    ask()
    sys.exit()
os.wait()
ask()
"""


def test_loops_and_threads_share_a_connection_and_a_child_has_its_own(tls_server):
    # From 3.12, Python warns about any fork of a process that has threads.
    argv = [sys.executable, "-Wdefault", "-Wignore::DeprecationWarning", "-c", PROGRAM]
    environ = {**tls_server.environ, "OPENAI_BASE_URL": tls_server.base_url}
    process = subprocess.run(argv, env=environ, capture_output=True, text=True, check=False)
    assert (process.stdout.split(), process.stderr) == (["1", "1", "2", "1"], "")
