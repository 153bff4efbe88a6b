"""The model APIs that coding clients use, as parsers and builders of their JSON."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from typing import Any
from typing import Protocol as Shape

from bench.clients.script import Conversation, Reply, Tool

Json = dict[str, Any]

NAME = "scripted-1"
TOKENS_IN, TOKENS_OUT = 1000, 20
"""The usage that every response reports, so that totals can be checked."""
MODELS = {
    "object": "list",
    "data": [{"id": NAME, "object": "model", "type": "model", "display_name": NAME}],
    "models": [],
}


class Protocol(Shape):
    """The request and response format of one family of services."""

    name: str

    def parse_request(self, request: Json) -> Conversation:
        """Return the conversation in a request."""

    def wants_stream(self, request: Json, path: str) -> bool:
        """Return whether the client asked for a streamed response."""

    def build_response(self, reply: Reply, request: Json) -> Json:
        """Return a complete response."""

    def stream_response(self, reply: Reply, request: Json) -> Iterator[bytes]:
        """Yield a response as server-sent events."""


def find_protocol(path: str) -> Protocol | None:
    """Return the protocol for a URL path, or None if it is not a conversation endpoint."""
    if path.endswith("/messages"):
        return Anthropic()
    if path.endswith("/chat/completions"):
        return Chat()
    if path.endswith("/responses"):
        return Responses()
    if "enerateContent" in path:
        return Gemini()
    return None


def _encode_event(data: Json, name: str = "") -> bytes:
    header = f"event: {name}\n" if name else ""
    return f"{header}data: {json.dumps(data)}\n\n".encode()


def _parse_tool(name: str, schema: Json | None) -> Tool:
    schema = schema or {}
    return Tool(name, schema.get("properties") or {}, schema.get("required") or ())


def _index_tools(tools: Sequence[Tool]) -> Mapping[str, Tool]:
    return {tool.name: tool for tool in tools}


class Anthropic:
    """Anthropic Messages."""

    name = "anthropic"

    def parse_request(self, request: Json) -> Conversation:
        """Return the conversation in a request."""
        parts = [
            (message["role"], part)
            for message in request.get("messages", ())
            for part in (
                message["content"]
                if isinstance(message["content"], list)
                else [{"type": "text", "text": message["content"]}]
            )
        ]
        return Conversation(
            tools=_index_tools(
                [_parse_tool(t["name"], t.get("input_schema")) for t in request.get("tools") or ()]
            ),
            results=sum(part["type"] == "tool_result" for _, part in parts),
            text=_collect_text(request),
        )

    def wants_stream(self, request: Json, path: str) -> bool:  # noqa: ARG002
        """Return whether the client asked for a streamed response."""
        return bool(request.get("stream"))

    def build_response(self, reply: Reply, request: Json) -> Json:
        """Return a complete response."""
        block = {"type": "text", "text": reply.text}
        if reply.tool:
            block = {
                "type": "tool_use",
                "id": _generate_id("toolu"),
                "name": reply.tool,
                "input": reply.arguments,
            }
        return {
            "id": _generate_id("msg"),
            "type": "message",
            "role": "assistant",
            "model": request.get("model", NAME),
            "content": [block],
            "stop_reason": "tool_use" if reply.tool else "end_turn",
            "stop_sequence": None,
            "usage": {"input_tokens": TOKENS_IN, "output_tokens": TOKENS_OUT},
        }

    def stream_response(self, reply: Reply, request: Json) -> Iterator[bytes]:
        """Yield a response as server-sent events."""
        response = self.build_response(reply, request)
        (block,) = response["content"]
        empty = {**block, "input": {}} if reply.tool else {"type": "text", "text": ""}
        delta = {"type": "text_delta", "text": reply.text}
        if reply.tool:
            delta = {"type": "input_json_delta", "partial_json": json.dumps(reply.arguments)}
        started: dict[str, object] = {
            **response,
            "content": [],
            "stop_reason": None,
            "usage": {"input_tokens": TOKENS_IN, "output_tokens": 0},
        }
        ended = {
            "delta": {"stop_reason": response["stop_reason"], "stop_sequence": None},
            "usage": {"output_tokens": TOKENS_OUT},
        }
        for name, fields in (
            ("message_start", {"message": started}),
            ("content_block_start", {"index": 0, "content_block": empty}),
            ("content_block_delta", {"index": 0, "delta": delta}),
            ("content_block_stop", {"index": 0}),
            ("message_delta", ended),
            ("message_stop", {}),
        ):
            yield _encode_event({"type": name, **fields}, name)


class Chat:
    """OpenAI chat completions."""

    name = "openai"

    def parse_request(self, request: Json) -> Conversation:
        """Return the conversation in a request."""
        messages = request.get("messages", ())
        offered = [
            Tool(tool["custom"]["name"], None)
            if tool["type"] == "custom"
            else _parse_tool(tool["function"]["name"], tool["function"].get("parameters"))
            for tool in request.get("tools") or ()
        ]
        return Conversation(
            tools=_index_tools(offered),
            results=sum(message["role"] == "tool" for message in messages),
            text=_collect_text(request),
        )

    def wants_stream(self, request: Json, path: str) -> bool:  # noqa: ARG002
        """Return whether the client asked for a streamed response."""
        return bool(request.get("stream"))

    def _build_message(self, reply: Reply) -> dict[str, Any]:
        if not reply.tool:
            return {"role": "assistant", "content": reply.text}
        kind, call = "function", {"name": reply.tool, "arguments": json.dumps(reply.arguments)}
        if isinstance(reply.arguments, str):
            kind, call = "custom", {"name": reply.tool, "input": reply.arguments}
        calls = [{"index": 0, "id": _generate_id("call"), "type": kind, kind: call}]
        return {"role": "assistant", "content": reply.text or None, "tool_calls": calls}

    def _build_header(self, request: Json, kind: str) -> dict[str, Any]:
        return {
            "id": _generate_id("chatcmpl"),
            "object": kind,
            "created": 1,
            "model": request.get("model", NAME),
        }

    def build_response(self, reply: Reply, request: Json) -> Json:
        """Return a complete response."""
        finish_reason = "tool_calls" if reply.tool else "stop"
        choice = {"index": 0, "message": self._build_message(reply), "finish_reason": finish_reason}
        return {
            **self._build_header(request, "chat.completion"),
            "choices": [choice],
            "usage": _USAGE,
        }

    def stream_response(self, reply: Reply, request: Json) -> Iterator[bytes]:
        """Yield a response as server-sent events."""
        header = self._build_header(request, "chat.completion.chunk")
        finish_reason = "tool_calls" if reply.tool else "stop"
        yield _encode_event(
            {
                **header,
                "choices": [
                    {"index": 0, "delta": self._build_message(reply), "finish_reason": None}
                ],
            }
        )
        yield _encode_event(
            {**header, "choices": [{"index": 0, "delta": {}, "finish_reason": finish_reason}]}
        )
        yield _encode_event({**header, "choices": [], "usage": _USAGE})
        yield b"data: [DONE]\n\n"


_USAGE = {
    "prompt_tokens": TOKENS_IN,
    "completion_tokens": TOKENS_OUT,
    "total_tokens": TOKENS_IN + TOKENS_OUT,
}


class Responses:
    """OpenAI Responses."""

    name = "openai"

    def parse_request(self, request: Json) -> Conversation:
        """Return the conversation in a request."""
        items = request.get("input") or ()
        items = [] if isinstance(items, str) else items
        tools = [
            Tool(tool["name"], None)
            if tool["type"] == "custom"
            else _parse_tool(tool["name"], tool.get("parameters"))
            for tool in request.get("tools") or ()
            if "name" in tool
        ]
        return Conversation(
            tools=_index_tools(tools),
            results=sum(str(item.get("type")).endswith("_call_output") for item in items),
            has_schema="format" in (request.get("text") or {}),
            text=_collect_text(request),
        )

    def wants_stream(self, request: Json, path: str) -> bool:  # noqa: ARG002
        """Return whether the client asked for a streamed response."""
        return bool(request.get("stream"))

    def _build_output_item(self, reply: Reply) -> dict[str, Any]:
        if not reply.tool:
            content = [{"type": "output_text", "text": reply.text, "annotations": []}]
            return {
                "type": "message",
                "id": _generate_id("msg"),
                "status": "completed",
                "role": "assistant",
                "content": content,
            }
        call = {
            "id": _generate_id("fc"),
            "call_id": _generate_id("call"),
            "name": reply.tool,
            "status": "completed",
        }
        if isinstance(reply.arguments, str):
            return {"type": "custom_tool_call", **call, "input": reply.arguments}
        return {"type": "function_call", **call, "arguments": json.dumps(reply.arguments)}

    def build_response(self, reply: Reply, request: Json) -> Json:
        """Return a complete response."""
        usage = {
            "input_tokens": TOKENS_IN,
            "input_tokens_details": {"cached_tokens": 0},
            "output_tokens": TOKENS_OUT,
            "output_tokens_details": {"reasoning_tokens": 0},
            "total_tokens": TOKENS_IN + TOKENS_OUT,
        }
        return {
            "id": _generate_id("resp"),
            "object": "response",
            "created_at": 1,
            "status": "completed",
            "model": request.get("model", NAME),
            "output": [self._build_output_item(reply)],
            "usage": usage,
        }

    def stream_response(self, reply: Reply, request: Json) -> Iterator[bytes]:
        """Yield a response as server-sent events."""
        response = self.build_response(reply, request)
        (item,) = response["output"]
        started: dict[str, object] = {
            **response,
            "status": "in_progress",
            "output": [],
            "usage": None,
        }
        events: list[tuple[str, dict[str, Any]]] = [
            ("response.created", {"response": started}),
            (
                "response.output_item.added",
                {"output_index": 0, "item": item if reply.tool else {**item, "content": []}},
            ),
        ]
        if not reply.tool:
            at = {"item_id": item["id"], "output_index": 0, "content_index": 0}
            empty = {"type": "output_text", "text": "", "annotations": []}
            events += [
                ("response.content_part.added", {**at, "part": empty}),
                ("response.output_text.delta", {**at, "delta": reply.text}),
                ("response.output_text.done", {**at, "text": reply.text}),
                ("response.content_part.done", {**at, "part": item["content"][0]}),
            ]
        events += [
            ("response.output_item.done", {"output_index": 0, "item": item}),
            ("response.completed", {"response": response}),
        ]
        for number, (name, fields) in enumerate(events):
            yield _encode_event({"type": name, "sequence_number": number, **fields}, name)


class Gemini:
    """Gemini's generateContent and streamGenerateContent."""

    name = "gemini"

    def parse_request(self, request: Json) -> Conversation:
        """Return the conversation in a request."""
        parts = [
            part for content in request.get("contents", ()) for part in content.get("parts", ())
        ]
        offered = [
            item
            for tool in request.get("tools") or ()
            for item in tool.get("functionDeclarations") or ()
        ]
        return Conversation(
            tools=_index_tools(
                [
                    _parse_tool(
                        item["name"], item.get("parametersJsonSchema") or item.get("parameters")
                    )
                    for item in offered
                ]
            ),
            results=sum("functionResponse" in part for part in parts),
            text=_collect_text(request),
        )

    def wants_stream(self, request: Json, path: str) -> bool:  # noqa: ARG002
        """Return whether the client asked for a streamed response."""
        return "streamGenerateContent" in path

    def build_response(self, reply: Reply, request: Json) -> Json:
        """Return a complete response."""
        part: dict[str, Any] = {"text": reply.text}
        if reply.tool:
            part = {"functionCall": {"name": reply.tool, "args": reply.arguments}}
        elif '"responseJsonSchema"' in json.dumps(request) or '"responseSchema"' in json.dumps(
            request
        ):
            part = {
                "text": json.dumps(
                    {
                        "reasoning": "",
                        "next_speaker": "user",
                        "model_choice": "flash",
                        "complexity_reasoning": "",
                        "complexity_score": 1,
                    }
                )
            }
        usage = {
            "promptTokenCount": TOKENS_IN,
            "candidatesTokenCount": TOKENS_OUT,
            "totalTokenCount": TOKENS_IN + TOKENS_OUT,
        }
        candidate = {
            "content": {"role": "model", "parts": [part]},
            "finishReason": "STOP",
            "index": 0,
        }
        return {
            "candidates": [candidate],
            "usageMetadata": usage,
            "modelVersion": NAME,
            "responseId": _generate_id("g"),
        }

    def stream_response(self, reply: Reply, request: Json) -> Iterator[bytes]:
        """Yield a response as server-sent events."""
        response = self.build_response(reply, request)
        yield b"data: "
        yield json.dumps(response).encode() + b"\r\n\r\n"


def _collect_text(value: object) -> str:
    """Return all the text in a request, in order."""
    if isinstance(value, str):
        return value + "\n"
    if isinstance(value, Mapping):
        return "".join(_collect_text(item) for item in value.values())
    if isinstance(value, list):
        return "".join(_collect_text(item) for item in value)
    return ""


_counter = iter(range(1, 1 << 62))


def _generate_id(kind: str) -> str:
    return f"{kind}_{next(_counter):08d}"
