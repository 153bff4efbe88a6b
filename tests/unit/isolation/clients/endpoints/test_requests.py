"""From `PROVIDER:MODEL [OPTIONS]` and the environment to a request."""

import pytest

from waggle.agents.command_lines import resolve_agent_spec, resolve_logged_spec
from waggle.base.errors import WaggleError
from waggle.isolation.clients.endpoints.requests import build_request_body, find_server

KEY = "only-for-tests"


def parse(spec):
    return resolve_agent_spec(spec).endpoint


def build_body(spec, number=0, schema=None):
    return build_request_body(parse(spec), "Which?", schema=schema, number=number)


@pytest.mark.parametrize(
    ("spec", "name", "model"),
    [
        ("ollama:qwen3:8b", "ollama:qwen3:8b", "qwen3:8b"),
        ("hot=openai:org/model --temperature=1", "hot", "org/model"),
    ],
)
def test_spec_names_the_agent_and_its_model(spec, name, model):
    command = resolve_agent_spec(spec)
    assert (command.name, command.endpoint.model) == (name, model)


@pytest.mark.parametrize("spec", ["ollama run qwen3", "openai api", "openai:a=./agent.sh"])
def test_command_lines_keep_their_meaning(spec):
    assert parse(spec) is None


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        (f"--api-key {KEY}", "--api-key-env NAME"),
        (f"--api-key-env {KEY}", "name of a variable"),
        (f"--token={KEY}", "--token is not one of its options"),
        (KEY, "an argument is not one"),
        (f"--base-url https://ann:{KEY}@example.com/v1", "OPENAI_BASE_URL"),
        (f"--base-url https://example.com/v1?key={KEY}", "OPENAI_BASE_URL"),
        ("--base-url example.com", "takes a URL"),
        ("--base-url http://example.com:port", "takes a URL"),
        ("--temperature nan", "takes a number"),
        ("--seed -1", "takes a whole number"),
        ("--max-tokens", "needs a value"),
        ("--param seed=1", "cannot set seed"),
        ("--param stop", "NAME=VALUE"),
    ],
)
def test_invalid_option_is_refused_without_repeating_a_key(options, expected):
    with pytest.raises(WaggleError, match=expected) as raised:
        parse(f"openai:small {options}")
    assert KEY not in f"{raised.value.message} {raised.value.next_step}"


def test_option_that_another_version_has_logged_is_no_error():
    assert resolve_logged_spec("ollama:small --newer 1").vendor == "ollama:small"


def test_request_has_only_what_the_user_has_set():
    assert build_body("openai:small") == {
        "model": "small",
        "messages": [{"role": "user", "content": "Which?"}],
    }


@pytest.mark.parametrize(
    ("provider", "limit"), [("openai", "max_completion_tokens"), ("ollama", "max_tokens")]
)
def test_options_reach_the_fields_that_the_provider_obeys(provider, limit):
    options = "--system 'Be brief.' --temperature 0 --max-tokens 9 --param 'stop=[\"x\"]'"
    body = build_body(f"{provider}:small {options} --param user=ann --reasoning-effort low")
    assert body.pop("messages")[0] == {"role": "system", "content": "Be brief."}
    assert body == {
        "model": "small",
        limit: 9,
        "temperature": 0,
        "stop": ["x"],
        "user": "ann",
        "reasoning_effort": "low",
    }


def test_each_sample_gets_its_own_seed():
    seeds = [build_body("ollama:small --seed 7", number)["seed"] for number in range(3)]
    assert seeds == [7, 8, 9]


@pytest.mark.parametrize(
    ("host", "url"),
    [
        ("", "http://127.0.0.1:11434"),
        ("box", "http://box:11434"),
        ("0.0.0.0", "http://127.0.0.1:11434"),  # noqa: S104 - nothing listens
        (":99", "http://127.0.0.1:99"),
        ("::1", "http://[::1]:11434"),
        ("[::]:99", "http://[::1]:99"),
        ("'box:99/models/'", "http://box:99/models"),
        ("https://box", "https://box"),
        ("http://box:99/v1", "http://box:99"),
    ],
)
def test_ollama_host_is_read_as_ollama_reads_it(host, url):
    server = find_server(parse("ollama:small"), {"OLLAMA_HOST": host})
    assert server.completions_url == f"{url}/v1/chat/completions"
    assert server.loaded_models_url == f"{url}/api/ps"


@pytest.mark.parametrize(
    ("spec", "key"),
    [
        ("openai:small", "openai"),
        ("ollama:small", ""),
        ("openai:small --base-url http://box/v1 --api-key-env OTHER_KEY", "other"),
        ("openai:small --base-url http://box/v1 --api-key-env=", ""),
    ],
)
def test_server_gets_only_the_key_that_is_meant_for_it(spec, key):
    environ = {"OPENAI_API_KEY": "openai\n", "OTHER_KEY": "other"}
    assert find_server(parse(spec), environ).key == key


@pytest.mark.parametrize(
    ("spec", "environ", "expected"),
    [
        ("openai:small", {}, "OPENAI_API_KEY contains no key"),
        ("ollama:small --api-key-env OTHER_KEY", {}, "OTHER_KEY contains no key"),
        ("openai:small", {"OPENAI_API_KEY": "a\nb"}, "a character that no key can have"),
        ("openai:small", {"OPENAI_BASE_URL": "box/v1"}, "OPENAI_BASE_URL is not the address"),
    ],
)
def test_unusable_variable_is_named(spec, environ, expected):
    with pytest.raises(WaggleError, match=expected):
        find_server(parse(spec), environ)


def test_label_leaves_out_the_private_parts_of_a_url():
    environ = {"OPENAI_BASE_URL": f"https://ann:{KEY}@box/v1/?key={KEY}", "OPENAI_API_KEY": KEY}
    server = find_server(parse("openai:small"), environ)
    assert server.completions_url == f"https://ann:{KEY}@box/v1/chat/completions?key={KEY}"
    assert KEY not in f"{server.label} {server!r}"
