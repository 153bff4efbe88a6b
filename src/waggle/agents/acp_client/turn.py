"""One turn of a conversation: opening the session, choosing a mode and sending the prompt."""

from __future__ import annotations

import os
from typing import Any

from .connection import Connection
from .protocol import (
    AUTH_REQUIRED,
    SESSION_LOST,
    AgentError,
    coerce_count_or_price,
    coerce_list,
    emit_event,
    get_field,
    get_text,
    print_notice,
)

PROTOCOL_VERSION = 1
SANDBOXED_MODES = ("bypassPermissions", "agent-full-access", "full-access", "yolo")
EDIT_ONLY_MODES = ("acceptEdits", "autoEdit", "auto-edit", "agent")
"""Agents' names for the mode that allows everything, and for the one that allows only edits."""


async def _request_with_auth(
    agent: Connection, init_response: object, method: str, **params: object
) -> Any:  # noqa: ANN401 - arbitrary JSON
    """Send a request that needs a login. In a sandbox, fall back to API key authentication."""
    try:
        return await agent.send_request(method, **params)
    except AgentError as error:
        auth_methods = [
            get_text(auth_method, "id")
            for auth_method in coerce_list(get_field(init_response, "authMethods"))
        ]
        api_key_method = next(
            (method_id for method_id in auth_methods if "api-key" in method_id), None
        )
        if error.code != AUTH_REQUIRED or api_key_method is None or not agent.permissions.allow_all:
            raise
    await agent.send_request("authenticate", methodId=api_key_method)
    return await agent.send_request(method, **params)


async def open_session(agent: Connection, session: str | None) -> Any:  # noqa: ANN401 - arbitrary JSON
    """Start or resume a conversation, and return the agent's description of it."""
    init_response = await agent.send_request(
        "initialize",
        protocolVersion=PROTOCOL_VERSION,
        clientCapabilities={
            "fs": {"readTextFile": False, "writeTextFile": False},
            "terminal": False,
        },
        clientInfo={"name": "waggle", "title": "waggle", "version": "1"},
    )
    if get_field(init_response, "protocolVersion") != PROTOCOL_VERSION:
        version = str(get_field(init_response, "protocolVersion"))[:20]
        raise AgentError(
            f"the agent uses protocol version {version}, but waggle requires version "
            f"{PROTOCOL_VERSION}"
        )
    agent.agent = get_text(init_response, "agentInfo", "name")
    resume_methods = _list_resume_methods(get_field(init_response, "agentCapabilities"))
    emit_event(type="began", resumed=session is not None)
    if session is None:
        session_info = await _request_with_auth(
            agent, init_response, "session/new", cwd=os.getcwd(), mcpServers=[]
        )
        agent.session = get_text(session_info, "sessionId")
    else:
        agent.session = session
        session_info = await _resume_session(agent, init_response, resume_methods)
    if resume_methods:
        emit_event(type="session", id=agent.session)
    return session_info


def _list_resume_methods(capabilities: object) -> list[str]:
    """Return the agent's methods for resuming a conversation. The first needs no replay."""
    is_supported = {
        "session/resume": isinstance(
            get_field(capabilities, "sessionCapabilities", "resume"), dict
        ),
        "session/load": get_field(capabilities, "loadSession") is True,
    }
    return [method for method in is_supported if is_supported[method]]


async def _resume_session(agent: Connection, init_response: object, methods: list[str]) -> object:
    """Resume the agent's session with the first of `methods` that works."""
    params = {"sessionId": agent.session, "cwd": os.getcwd(), "mcpServers": []}
    reason = "the agent cannot resume its earlier conversation, so waggle will start a new one"
    for method in methods:
        try:
            return await _request_with_auth(agent, init_response, method, **params)
        except AgentError as error:
            reason = str(error)
    raise AgentError(reason, SESSION_LOST)


def _list_choices(option: object) -> list[Any]:
    """Return the choices of a configuration option, which may be arranged in groups."""
    return [
        choice
        for item in coerce_list(get_field(option, "options"))
        for choice in coerce_list(get_field(item, "options")) or [item]
    ]


async def set_unattended_mode(agent: Connection, session_info: object) -> None:
    """Select a mode in which the agent does not wait for interactive approval."""
    preferred_modes = SANDBOXED_MODES if agent.permissions.allow_all else EDIT_ONLY_MODES
    for option in coerce_list(get_field(session_info, "configOptions")):
        if "mode" in {get_text(option, "category"), get_text(option, "id")}:
            offered = {get_text(choice, "value") for choice in _list_choices(option)}
            if mode := next((item for item in preferred_modes if item in offered), None):
                params = {"configId": get_text(option, "id"), "value": mode}
                await agent.send_request(
                    "session/set_config_option", sessionId=agent.session, **params
                )
                return
    modes = {
        get_text(item, "id")
        for item in coerce_list(get_field(session_info, "modes", "availableModes"))
    }
    if mode := next((item for item in preferred_modes if item in modes), None):
        await agent.send_request("session/set_mode", sessionId=agent.session, modeId=mode)


def find_most_used_model(response: object, session_info: object) -> str | None:
    """Return the model that the agent reports as most used, or else its configured model."""
    tokens_by_model = {
        get_text(item, "model"): coerce_count_or_price(
            get_field(item, "token_count", "totalTokens")
        )
        or coerce_count_or_price(get_field(item, "token_count", "input_tokens"))
        for item in coerce_list(get_field(response, "_meta", "quota", "model_usage"))
    }
    if tokens_by_model:
        return _normalize_model_name(max(tokens_by_model, key=lambda name: tokens_by_model[name]))
    for option in coerce_list(get_field(session_info, "configOptions")):
        if get_text(option, "category") == "model":
            names = {
                get_text(item, "value"): get_text(item, "name") for item in _list_choices(option)
            }
            chosen = get_text(option, "currentValue")
            is_opaque_id = "|" in chosen  # as in Qwen Code
            return _normalize_model_name(names.get(chosen, "") if is_opaque_id else chosen)
    return None


def _normalize_model_name(model: str) -> str | None:
    """Return `model`, or None if it only means that the agent chooses one."""
    return None if model in {"", "auto", "default"} else model


async def run_turn(agent: Connection, session: str | None, prompt: str) -> dict[str, Any]:
    """Send `prompt`, wait for the turn to finish, and return its end event."""
    session_info = await open_session(agent, session)
    try:
        await set_unattended_mode(agent, session_info)
    except AgentError as error:
        print_notice(f"could not change the agent's mode: {error}")
    agent.is_replaying = False
    content = [{"type": "text", "text": prompt}]
    response = await agent.send_request("session/prompt", sessionId=agent.session, prompt=content)
    if not agent.find_quirk("last-step-usage"):
        agent.tokens = (
            int(coerce_count_or_price(get_field(response, "usage", "totalTokens"))) or agent.tokens
        )
        for kind, field in (("output", "outputTokens"), ("cached", "cachedReadTokens")):
            if count := int(coerce_count_or_price(get_field(response, "usage", field))):
                agent.token_kinds[kind] = count
    if error_reply := agent.pop_error_reply():
        raise AgentError(error_reply)
    agent.flush_message()
    return {
        "type": "ended",
        "why": get_text(response, "stopReason"),
        "words": agent.last_message,
        "model": find_most_used_model(response, session_info),
    }
