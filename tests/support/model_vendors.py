"""Anthropic, Google and OpenRouter as providers for `run_model_server`.

None of the real services was called. Each response names its source. "Quoted" means that public
repositories quote the response, and "assumed" that no source was found. The SDKs are the Python
packages anthropic 2.25, google-genai 3.12 and openrouter 1.3.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from typing import Any

from tests.support import model_server as mock
from tests.support.forge.scripted import Reply
from tests.support.model_server import Completion, ModelServer, OpenAI, Request

AskModel = Callable[[], Completion | Reply]


def _complete(request: Request, completion: Completion) -> dict[str, Any]:
    """Return a chat completion in OpenAI's form, which all three vendors say that they follow."""
    prompt_tokens = mock.count_tokens(request.body["messages"])
    completion_tokens = len((completion.content or "").split())
    message = {"role": "assistant", "content": completion.content}
    return {
        "object": "chat.completion",
        "model": request.body["model"],
        "choices": [{"index": 0, "message": message, "finish_reason": completion.finish_reason}],
        "usage": {
            "prompt_tokens": prompt_tokens,
            "completion_tokens": completion_tokens,
            "total_tokens": prompt_tokens + completion_tokens,
        },
    }


class Anthropic:
    """Follows https://platform.claude.com/docs/en/api/openai-sdk and, for statuses, /api/errors.

    The messages are those of the Messages API. That the compatible API repeats them is assumed.
    """

    key = "sk-ant-only-for-tests"
    model = "claude-opus-4-6"

    def serve(self, request: Request, ask_model: AskModel) -> Reply:
        if request.path != "/v1/chat/completions":
            return self.make_error(404, "not_found_error", "Not found")  # the text is assumed
        if request.headers.get("authorization") != f"Bearer {self.key}":
            return self.make_error(401, "authentication_error", "Invalid Anthropic API Key")
        if problem := self._find_schema_problem(request.body):
            return self.make_error(400, "invalid_request_error", problem)
        reply = ask_model()
        return reply if isinstance(reply, Reply) else Reply(_complete(request, reply))

    @staticmethod
    def _find_schema_problem(body: dict[str, Any]) -> str | None:
        """The manual calls `response_format` ignored, but these refusals are quoted.

        The SDK's `transform_schema` agrees with them: it closes objects and removes bounds.
        """
        if "response_format" not in body:
            return None
        declaration = body["response_format"]["json_schema"]
        if not declaration.get("strict"):
            return "response_format.json_schema.strict: Input should be True"
        if any(f'"{bound}":' in json.dumps(declaration) for bound in ("minimum", "maximum")):
            return "For 'integer' type, properties maximum, minimum are not supported"
        return next(mock.find_strict_problems(declaration["schema"]), None)

    @staticmethod
    def make_error(status: int, code: str, message: str, **fields: object) -> Reply:
        """The form is that of the quoted 401. The codes are the SDK's `ErrorType`."""
        error = {"code": code, "message": message, "type": "invalid_request_error", "param": None}
        return Reply({"error": {**error, **fields}}, status)

    @classmethod
    def no_credit(cls) -> Reply:
        """From anthropics/claude-code, issue 4684."""
        message = (
            "Your credit balance is too low to access the Anthropic API. Please go to Plans & "
            "Billing to upgrade or purchase credits."
        )
        return cls.make_error(400, "invalid_request_error", message)

    @classmethod
    def no_workspace(cls) -> Reply:
        """From cloudflare/cloudflare-os, issue 402."""
        message = "anthropic-workspace-id is required when authenticating with an identity-linked"
        return cls.make_error(400, "invalid_request_error", f"{message} API key")

    @classmethod
    def spending_limit(cls) -> Reply:
        """The status is from /api/errors, and the text is quoted."""
        message = (
            "You have reached your specified workspace API usage limits. You will regain access "
            "on 2026-12-01 at 00:00 UTC."
        )
        return cls.make_error(400, "invalid_request_error", message)

    @classmethod
    def tier_limit(cls) -> Reply:
        """From "Anthropic 529 overloaded_error" in Microsoft's manual of Dev Proxy."""
        details = {"error_code": "enforced_spend_limit_reached"}
        return cls.make_error(429, "rate_limit_error", "", details=details)

    @classmethod
    def rate_limit(cls, wait_s: int) -> Reply:
        """From the same page. The text is assumed."""
        reply = cls.make_error(429, "rate_limit_error", "This request would exceed a rate limit.")
        return replace(reply, headers={"retry-after": str(wait_s)})

    @classmethod
    def overloaded(cls) -> Reply:
        """From the same page. The text is assumed."""
        return cls.make_error(529, "overloaded_error", "Overloaded")


class Google:
    """Follows https://ai.google.dev/gemini-api/docs/openai for the address and the key."""

    key = "gemini-only-for-tests"
    model = "gemini-2.5-flash"

    def serve(self, request: Request, ask_model: AskModel) -> Reply:
        if request.path != "/v1beta/openai/chat/completions":
            return mock.raw(404)  # assumed
        if request.headers.get("authorization") != f"Bearer {self.key}":
            return self.wrong_key()
        if "seed" in request.body:  # from Vali-98/ChatterUI, issue 227
            message = 'Invalid JSON payload received. Unknown name "seed": Cannot find field.'
            return self.make_error(400, "INVALID_ARGUMENT", message)
        reply = ask_model()
        if isinstance(reply, Reply):
            return reply
        body = _complete(request, reply)
        # The native API counts so (crewAIInc/crewAI, pull request 5699). Here it is assumed.
        body["usage"]["total_tokens"] += len((reply.reasoning or "").split())
        return Reply(body)

    @staticmethod
    def make_error(status: int, name: str, message: str, **details: dict[str, object]) -> Reply:
        """The array is from Vali-98/ChatterUI, issue 227."""
        typed = [
            {"@type": f"type.googleapis.com/google.rpc.{kind}", **fields}
            for kind, fields in details.items()
        ]
        error = {"code": status, "message": message, "status": name, "details": typed}
        return Reply([{"error": error}], status)

    @classmethod
    def wrong_key(cls) -> Reply:
        """From continuedev/continue, issue 10530."""
        message = "API key not valid. Please pass a valid API key."
        return cls.make_error(
            400, "INVALID_ARGUMENT", message, ErrorInfo={"reason": "API_KEY_INVALID"}
        )

    @classmethod
    def no_credit(cls) -> Reply:
        """Quoted, both with this status and with 402."""
        message = (
            "Your prepayment credits are depleted. Please go to AI Studio at "
            "https://ai.studio/projects to manage your project and billing."
        )
        return cls.make_error(429, "RESOURCE_EXHAUSTED", message)

    @classmethod
    def rate_limit(cls, wait_s: float, period: str = "Minute") -> Reply:
        """From RooCodeInc/Roo-Code, issue 3883. The names of the quotas are quoted."""
        message = (
            "You exceeded your current quota, please check your plan and billing details. For more "
            "information on this error, head to: https://ai.google.dev/gemini-api/docs/rate-limits."
        )
        quota = f"GenerateRequestsPer{period}PerProjectPerModel-FreeTier"
        return cls.make_error(
            429,
            "RESOURCE_EXHAUSTED",
            message,
            QuotaFailure={"violations": [{"quotaId": quota}]},
            RetryInfo={"retryDelay": f"{wait_s}s"},
        )


class OpenRouter:
    """Follows https://openrouter.ai/docs/errors, and the SDK for the address and `ChatUsage`.

    The texts of its errors are assumed, unless they are marked as quoted.
    """

    key = "sk-or-only-for-tests"
    model = "openai/gpt-5-mini"
    cost_usd = 0.0125

    def serve(self, request: Request, ask_model: AskModel) -> Reply:
        if request.path != "/api/v1/chat/completions":
            return self.make_error(404, "Not Found")
        if request.headers.get("authorization") != f"Bearer {self.key}":
            return self.make_error(401, "Invalid credentials")
        if (model := request.body["model"]) != self.model:
            return self.make_error(400, f"{model} is not a valid model ID")  # quoted
        reply = ask_model()
        if isinstance(reply, Reply):
            return reply
        body = _complete(request, reply)
        body["choices"][0]["message"]["reasoning"] = reply.reasoning
        body["usage"]["cost"] = self.cost_usd
        return Reply(body)

    @staticmethod
    def make_error(code: int, message: str, **metadata: object) -> Reply:
        return Reply({"error": {"code": code, "message": message, "metadata": metadata}}, code)

    @classmethod
    def key_limit(cls) -> Reply:
        """Quoted."""
        return cls.make_error(403, "Key limit exceeded (total limit).")

    @classmethod
    def too_many_in_flight(cls, wait_s: int) -> Reply:
        """From NousResearch/hermes-agent, issue 102517, where the wait is 120 s."""
        message = "This request would exceed your available credits given your current in-flight"
        reply = cls.make_error(402, f"{message} requests.", reason="in_flight_budget_exhausted")
        return replace(reply, headers={"retry-after": str(wait_s)})

    @classmethod
    def moderation(cls) -> Reply:
        """The metadata is from https://www.developersdigest.tech's list of OpenRouter's errors."""
        return cls.make_error(403, "Your input was flagged", reasons=["hate"], flagged_input="x")

    @classmethod
    def late_error(cls, code: int) -> Reply:
        """Return an error that occurs after the model has started, and so has status 200."""
        return replace(cls.make_error(code, "Provider returned error"), status=200)

    @classmethod
    def broken_choice(cls, content: str, finish_reason: str = "error") -> Reply:
        """From `OpenRouterChoice` at https://api.koog.ai. That it is billed is assumed."""
        error = {"code": 502, "message": "Provider disconnected"}
        choice = {"message": {"content": content}, "finish_reason": finish_reason, "error": error}
        usage = {"prompt_tokens": 5, "completion_tokens": 2, "cost": cls.cost_usd}
        return Reply({"choices": [choice], "usage": usage})


def stop_through_litellm(native_reason: str) -> Reply:
    """From `Choices` and `map_finish_reason` in litellm 1.115, for a reason that becomes "stop"."""
    fields = {"provider_specific_fields": {"native_finish_reason": native_reason}}
    return Reply({"choices": [{"message": {"content": "42"}, "finish_reason": "stop", **fields}]})


AGENTS = {
    "anthropic": f"anthropic:{Anthropic.model}",
    "google": f"google:{Google.model}",
    "openai": "openai:gpt-5-mini",
    "openrouter": f"openrouter:{OpenRouter.model}",
}
FAKES: dict[str, mock.Provider] = {
    "anthropic": Anthropic(),
    "google": Google(),
    "openai": OpenAI(),
    "openrouter": OpenRouter(),
}
KEYS = {
    "ANTHROPIC_API_KEY": Anthropic.key,
    "GEMINI_API_KEY": Google.key,
    "OPENAI_API_KEY": OpenAI.key,
    "OPENROUTER_API_KEY": OpenRouter.key,
}
VOTERS = ("anthropic", "google", "openai")
FAULTS = ("no credit", "rate limit", "slow")
_NO_CREDIT = {
    "anthropic": Anthropic.no_credit(),
    "google": Google.no_credit(),
    "openai": mock.insufficient_quota(),
}
_RATE_LIMITS = {
    "anthropic": Anthropic.rate_limit(600),
    "google": Google.rate_limit(600),
    "openai": mock.rate_limit(600),
}


@dataclass(frozen=True)
class VendorServers:
    servers: dict[str, ModelServer]

    @property
    def environ(self) -> dict[str, str]:
        """The variables that lead every provider to its fake."""
        return {
            **KEYS,
            "ANTHROPIC_BASE_URL": self.servers["anthropic"].url,
            "GOOGLE_GEMINI_BASE_URL": self.servers["google"].url,
            "OPENAI_BASE_URL": self.servers["openai"].base_url,
            "OPENROUTER_BASE_URL": f"{self.servers['openrouter'].url}/api/v1",
        }

    def inject_fault(self, vendor: str, fault: str) -> None:
        """Make every request to `vendor` meet one of the `FAULTS`, none of which passes soon."""
        replies: dict[str, Reply | mock.Held] = {
            "no credit": _NO_CREDIT[vendor],
            "rate limit": _RATE_LIMITS[vendor],
            "slow": mock.Held(mock.text("ANSWER: 41")),
        }
        self.servers[vendor].script = lambda _request: replies[fault]


@contextmanager
def run_vendor_servers(script: mock.Script) -> Iterator[VendorServers]:
    """Run a server for each vendor during the block."""
    with ExitStack() as stack:
        servers = {
            name: stack.enter_context(mock.run_model_server(fake, script))
            for name, fake in FAKES.items()
        }
        yield VendorServers(servers)
