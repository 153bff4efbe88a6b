"""Dispatch of MCP tool calls and resource reads, on a store that stays open between calls."""

from __future__ import annotations

import re
import traceback
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future
from contextlib import closing
from functools import cache
from typing import Annotated, Any
from urllib.parse import unquote

import msgspec
from msgspec import NODEFAULT, Meta, Struct, ValidationError

from waggle.base.actions import format_lines
from waggle.base.errors import WaggleError
from waggle.base.unexpected import explain_failed_imports, wrap_unexpected_error
from waggle.base.utils.clock import NAME_CHARS_MAX
from waggle.base.utils.parsing import prepare_type
from waggle.base.utils.text import escape_invisible, replace_control_chars, truncate_text
from waggle.core.events import Event
from waggle.interfaces import compat
from waggle.interfaces.commands.cancellable import CancellableThread, bind_stop_future
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.operation import (
    AnyOperation,
    Arg,
    Tool,
    build_validation_type,
    load_command,
)
from waggle.interfaces.commands.parameters import Parameter, list_request_parameters
from waggle.interfaces.commands.registry import TOOLS
from waggle.interfaces.mcp import BUG_REPORT_HINT, tools
from waggle.interfaces.mcp.tools import (
    INSTRUCTIONS,
    RESOURCES,
    Resource,
    format_tool_call,
    replace_commands_with_calls,
)
from waggle.interfaces.space_handle import SpaceHandle

# --- arguments -----------------------------------------------------------------------------------
# The argument type of a tool, built from its request type, and the parsing of client input.
#
# Any client input becomes either a request or an error that says what was wrong with it.

DEPTH_MAX = 4
"""The maximum nesting of arguments. No tool takes anything deeper than a list of strings."""
VALUES_MAX = 10_000
"""The maximum number of values in one call."""
KEY_ARG = Arg("key", "for retries")
AS_ARG = Arg("as", "your name")


class ToolRequest(Struct, frozen=True, kw_only=True):
    """A parsed tool call: the command's request and the common arguments."""

    request: Struct
    key: str | None = None
    acting: str | None = None


@cache
def build_arguments_type(tool: Tool) -> type[Struct]:
    """Return the struct type of a tool's arguments, including `key` and `as` if accepted."""
    operation = load_command(tool.operation)
    parameters = {parameter.name: parameter for parameter in list_request_parameters(operation)}
    fields = [_build_argument_field_spec(arg, parameters[arg.field]) for arg in tool.arguments]
    fields += [
        _build_argument_field_spec(arg, Parameter(name=arg.field))
        for arg in list_common_arguments(operation)
    ]
    return msgspec.defstruct(tool.name, fields, forbid_unknown_fields=True, kw_only=True)


def list_common_arguments(operation: AnyOperation) -> tuple[Arg, ...]:
    """Return the arguments that a tool accepts besides its own: `as`, and `key` for writes."""
    return (KEY_ARG, AS_ARG) if operation.writes else (AS_ARG,) if operation.personal else ()


def _build_argument_field_spec(arg: Arg, parameter: Parameter) -> tuple[str, Any, Any]:
    """Return an argument's name, type and default. A null is the same as omitting it."""
    value_type, meta = (
        build_validation_type(parameter.annotation),
        Meta(description=arg.description or parameter.help),
    )
    if parameter.required or arg.required:
        return arg.public_name, Annotated[value_type, meta], NODEFAULT
    return arg.public_name, Annotated[value_type | None, meta], None


def parse_tool_arguments(tool: Tool, arguments: Mapping[str, Any]) -> ToolRequest:
    """Convert `arguments` to a request. Raise `invalid` if they do not match the tool."""
    _check_argument_limits(arguments)
    if AS_ARG not in list_common_arguments(
        load_command(tool.operation)
    ):  # many clients always send `as`; ignore it
        arguments = {name: value for name, value in arguments.items() if name != AS_ARG.field}
    try:
        converted = msgspec.structs.asdict(
            msgspec.convert(arguments, prepare_type(build_arguments_type(tool)))
        )
    except ValidationError as error:
        accepted = ", ".join(
            field.name for field in msgspec.structs.fields(build_arguments_type(tool))
        )
        raise WaggleError(
            "invalid", f"{tool.name}: {error}", f"Valid arguments: {accepted or 'none'}."
        ) from error
    values = {
        arg.field: converted[arg.public_name]
        for arg in tool.arguments
        if converted[arg.public_name] is not None
    }
    request = load_command(tool.operation).request_type(**values, **dict(tool.fixed))
    return ToolRequest(
        request=request, key=converted.get(KEY_ARG.field), acting=converted.get(AS_ARG.field)
    )


def _check_argument_limits(arguments: Mapping[str, Any]) -> None:
    """Raise `invalid` for a NUL character, excessive nesting or too many values."""
    pending: list[tuple[Any, int]] = [(arguments, 0)]
    count = 0
    while pending:
        value, depth = pending.pop()
        count += 1
        if depth > DEPTH_MAX or count > VALUES_MAX:
            raise WaggleError(
                "invalid",
                f"the arguments have more than {DEPTH_MAX} levels or {VALUES_MAX} values",
                "Pass only the arguments in the tool's input schema.",
            )
        if isinstance(value, str) and "\0" in value:
            raise WaggleError("invalid", "an argument contains a NUL character", "Remove it.")
        if isinstance(value, Mapping):
            pending += [(item, depth + 1) for pair in value.items() for item in pair]
        elif isinstance(value, list):
            pending += [(item, depth + 1) for item in value]


TEXT_CHARS_MAX = 20_000
"""The maximum length of a string in a result. Longer strings are truncated with a note."""
ERROR_CHARS_MAX = 1_000
"""The maximum length of an error message, which may quote the client's input."""
RESULT_BYTES_MAX = 1024 * 1024


EventListener = Callable[[Event], None]


def ignore_event(_event: Event) -> None:
    """Discard the event."""


def sanitize_client_name(reported_name: str) -> str | None:
    """Convert a client's own name to a valid agent name, or None if nothing remains."""
    return (
        "".join(char for char in reported_name if char.isprintable())[:NAME_CHARS_MAX].strip()
        or None
    )


class ToolResult(Struct, frozen=True, kw_only=True):
    """The result of a tool call, as structured fields and as text."""

    fields: dict[str, Any]
    text: str
    error: WaggleError | None = None


class Caller(Struct, frozen=True, kw_only=True):
    """The default identity for calls, taken from the server's command line."""

    name: str | None = None
    model: str | None = None
    vendor: str | None = None


ANONYMOUS = Caller()


class ToolContext(Context):
    """The context of one tool call."""

    may_choose_remote = False

    @property
    def may_specify_programs(self) -> bool:
        """Whether settings allow commands. By default the client decides what its agent runs."""
        return self.space.config.mcp_commands

    @property
    def may_name_schema_files(self) -> bool:
        """Never: the server may be able to read files that its client keeps from the agent."""
        return False

    @property
    def may_block(self) -> bool:
        """Never: the server must keep answering, so slow work has tools of its own."""
        return False


class Dispatcher:
    """Handles tool calls and resource reads. Use it from one thread and close it afterwards."""

    instructions: str = INSTRUCTIONS

    def __init__(self, server_context: Context, caller: Caller = ANONYMOUS) -> None:
        self._server_context = server_context
        self._caller = caller
        self.space_handle = SpaceHandle(
            server_context.open_space, lambda: server_context.repository.store_dir
        )
        self.stopped: Future[None] = Future()
        """Completes when the running call should stop."""
        self._background = CancellableThread()
        self.call_count = 0
        """The number of tool calls and resource reads handled."""

    def close(self) -> None:
        """Stop background calls and close the store. Acknowledged writes are already durable."""
        self._background.stop_all()
        self.space_handle.close()

    def clone(self) -> Dispatcher:
        """Return a dispatcher with its own store handle, for use in another thread."""
        return Dispatcher(self._server_context, self._caller)

    def start_background_tool(
        self, name: str, arguments: Mapping[str, Any], client: str | None, on_event: EventListener
    ) -> tuple[Future[ToolResult], Future[None]]:
        """Start a long-running tool in its own thread. Return its result and stop futures."""

        def run_tool(stopped: Future[None]) -> ToolResult:
            with closing(self.clone()) as dispatcher:
                dispatcher.stopped = stopped
                return dispatcher.call_tool(name, arguments, client, on_event)

        self.call_count += 1
        return self._background.start_job(run_tool)

    def list_tools(self) -> Sequence[Tool]:
        return tools.load_all_tools()

    def has_tool(self, name: str) -> bool:
        return name in TOOLS or name in compat.LEGACY_TOOLS

    def list_resources(self) -> Sequence[Resource]:
        return RESOURCES

    def call_tool(
        self,
        name: str,
        arguments: Mapping[str, Any],
        client: str | None,
        on_event: EventListener = ignore_event,
    ) -> ToolResult:
        """Call a tool. Any error is returned as a result, not raised.

        `client` is the acting name if neither the call, the server nor its environment gives one.
        `on_event` receives the progress of long-running work.
        """
        self.call_count += 1
        tool = None
        notices: list[str] = []

        def listen(event: Event) -> None:
            if event.event == "notice":  # clients need not ask for progress, nor show it
                notices.append(escape_invisible(event.message or ""))
            on_event(event)

        try:
            with explain_failed_imports():
                tool = _require_tool(name)
                result = self._run_tool(tool, arguments, client, listen)
        except WaggleError as error:
            result = _build_error_result(error, tool)
        except Exception as error:  # noqa: BLE001 - report a bug like any other error
            result = self._close_store_and_report_bug(error)
        fields = {**result.fields, "notices": notices} if notices else result.fields
        return ToolResult(
            fields=fields, text="\n".join([result.text, *notices]), error=result.error
        )

    def _run_tool(
        self, tool: Tool, arguments: Mapping[str, Any], client: str | None, on_event: EventListener
    ) -> ToolResult:
        operation = load_command(tool.operation)
        tool_request = parse_tool_arguments(tool, arguments)
        context = self.create_context(client, tool_request.acting, tool_request.key, on_event)
        context.explicit_agent, context.render_command = tool_request.acting, format_tool_call
        bind_stop_future(context, self.stopped)
        result = _clear_hidden_fields(context.execute(operation, tool_request.request), tool.hidden)
        lines = format_lines(operation.show(result))
        text = truncate_text(
            "\n".join(escape_invisible(replace_control_chars(line)) for line in lines),
            TEXT_CHARS_MAX,
        )
        fields = _to_result_fields(result)
        # A write's result has no size limit, because an error would imply that the write failed.
        return ToolResult(
            fields=fields if operation.writes else _check_result_size(fields), text=text
        )

    def create_context(
        self,
        client: str | None,
        acting: str | None = None,
        key: str | None = None,
        on_event: EventListener = ignore_event,
    ) -> Context:
        """Return the context for one call. `acting` is the call's own `as` argument.

        Raises `not_allowed` if the server was started for a different agent.
        """
        if acting and self._caller.name and acting != self._caller.name:
            raise WaggleError(
                "not_allowed",
                f"nothing was done, because this server acts as {self._caller.name}, so a call "
                f"cannot act as {acting}",
                "Omit `as`. To share one server between agents, start it without `--as`.",
            )
        agent_name = acting or self._caller.name or self._server_context.environ.get("WAGGLE_AGENT")
        agent_name = agent_name or sanitize_client_name(client or "")
        context = ToolContext(
            cwd=self._server_context.cwd,
            environ=self._server_context.environ,
            runtime=self._server_context.runtime,
            space=self._server_context.requested_space,
            key=key,
            acting=agent_name,
            model=self._caller.model,
            vendor=self._caller.vendor,
            on_event=on_event,
        )
        context.explicit_agent, context.has_shared_name = acting, not (acting or self._caller.name)
        context.use_already_open_space(self.space_handle.get_space())
        return context

    def read_resource(self, uri: str, client: str | None) -> ToolResult:
        """Read a resource. Any error is returned as a result, not raised."""
        self.call_count += 1
        try:
            resource, values = _match_resource(uri)
            operation = load_command(resource.operation)
            request = msgspec.convert(
                {**values, **dict(resource.fixed)}, prepare_type(operation.request_type)
            )
            result = self.create_context(client).execute(operation, request)
            fields = _check_result_size(
                _to_result_fields(_clear_hidden_fields(result, resource.hidden))
            )
        except WaggleError as error:
            return _build_error_result(error)
        except Exception as error:  # noqa: BLE001 - report a bug like any other error
            return self._close_store_and_report_bug(error)
        return ToolResult(fields=fields, text=msgspec.json.encode(fields).decode())

    def _close_store_and_report_bug(self, error: Exception) -> ToolResult:
        """Return an error result for a bug, and close the store so the next call reopens it."""
        traceback.print_exception(error)
        self.close()
        return _build_error_result(wrap_unexpected_error(error, BUG_REPORT_HINT))


def _require_tool(name: str) -> Tool:
    """Return the tool called `name`, or raise `usage`."""
    tool = tools.find_tool(name)
    if tool is None:
        tool_names = ", ".join(TOOLS)
        raise WaggleError("usage", f"unknown tool {name!r}", f"Available tools: {tool_names}.")
    return tool


def _match_resource(uri: str) -> tuple[Resource, dict[str, str]]:
    """Return the resource for `uri` and the values in the URI, or raise `not_found`."""
    for resource in RESOURCES:
        prefix, _, field = resource.uri.rstrip("}").partition("{")
        if field and uri.startswith(prefix):
            return resource, {field: unquote(uri.removeprefix(prefix))}
        if uri == resource.uri:
            return resource, {}
    uris = ", ".join(resource.uri for resource in RESOURCES)
    raise WaggleError("not_found", f"unknown resource {uri!r}", f"Available resources: {uris}.")


def _clear_hidden_fields(result: Struct, hidden: tuple[str, ...]) -> Struct:
    empty = {}
    # A command may have several result types, and not each of them has every hidden field.
    for field in msgspec.structs.fields(result) if hidden else ():
        if field.name in hidden:
            is_optional = field.default is None  # then False would be a claim
            empty[field.name] = None if is_optional else type(getattr(result, field.name))()
    return msgspec.structs.replace(result, **empty)


def _to_result_fields(result: Struct) -> dict[str, Any]:
    fields: dict[str, Any] = _clean_json_value(msgspec.to_builtins(result))
    return fields


def _check_result_size(fields: dict[str, Any]) -> dict[str, Any]:
    """Return `fields` unchanged, or raise `limit` if they are too large for an agent."""
    if len(msgspec.json.encode(fields)) > RESULT_BYTES_MAX:
        raise WaggleError(
            "limit",
            f"the result is larger than {RESULT_BYTES_MAX} bytes",
            "Request less: set a limit, or ask for one task or candidate by its id.",
        )
    return fields


def _clean_json_value(value: Any) -> Any:  # noqa: ANN401 - any JSON value
    """Drop nulls from `value`, truncate its strings and escape their invisible characters."""
    if isinstance(value, dict):
        return {name: _clean_json_value(item) for name, item in value.items() if item is not None}
    if isinstance(value, list | tuple):
        return [_clean_json_value(item) for item in value]
    return (
        truncate_text(escape_invisible(value), TEXT_CHARS_MAX) if isinstance(value, str) else value
    )


def _replace_options_with_arguments(text: str, tool: Tool) -> str:
    """Name the tool's arguments in place of its command's options, outside quoted commands."""
    arguments = (*tool.arguments, *list_common_arguments(load_command(tool.operation)))
    names = {f"--{arg.field.replace('_', '-')}": arg.public_name for arg in arguments}
    return re.sub(
        r"`[^`]+`|(--[a-z]+(?:-[a-z]+)*)",
        lambda match: f"`{names[match[1]]}`" if match[1] in names else match[0],
        text,
    )


def _build_error_result(error: WaggleError, tool: Tool | None = None) -> ToolResult:
    fields = error.to_dict()
    message, next_step = (
        _replace_options_with_arguments(text, tool) if tool else text
        for text in (error.message, error.next_step)
    )
    fields["message"] = truncate_text(message, ERROR_CHARS_MAX)
    fields["next"] = replace_commands_with_calls(next_step)
    text = f"{error.code}: {fields['message']}.{error.doubt}\n{fields['next']}"
    return ToolResult(fields={"error": fields}, text=text, error=error)
