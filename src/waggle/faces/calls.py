"""Calls of tools and reads of resources, on a store that stays open between them."""

from __future__ import annotations

import traceback
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future
from functools import cache
from typing import Annotated, Any
from urllib.parse import unquote

import msgspec
from msgspec import NODEFAULT, Meta, Struct, ValidationError

from waggle.agents.events import Event
from waggle.base.clock import NAME_CHARS_MAX
from waggle.base.errors import WaggleError, unforeseen
from waggle.base.words import spelled, visible
from waggle.faces import tools
from waggle.faces.arguments import Parameter, own_words
from waggle.faces.cancellable import CancellableThread, heed
from waggle.faces.space_handle import SpaceHandle
from waggle.faces.tools import INSTRUCTIONS, RESOURCES, Resource, as_call, with_calls
from waggle.ops.call import Call
from waggle.ops.catalogue import TOOLS
from waggle.ops.operation import AnyOperation, Arg, Tool, bounded, find

# --- schemas -------------------------------------------------------------------------------------
# JSON Schemas (2020-12) of tools, derived from the types of arguments and results, kept short.
#
# What msgspec derives is right but long: references are put in place, titles dropped, and a value
# that may be absent is told by being optional. Output schemas require nothing, so that an error's
# structured form fits them, too: clients made with the TypeScript SDK hold errors against them
# (https://github.com/modelcontextprotocol/typescript-sdk/issues/1943).

Schema = dict[str, Any]
_KEPT = (
    "type", "enum", "const", "minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum",
    "minLength", "maxLength", "minItems", "maxItems",
)  # fmt: skip


def input_schema(tool: Tool) -> Schema:
    whole, definitions = _derive(shape(tool))
    properties = {
        name: {**_short(one, definitions, depth=1), "description": one["description"]}
        for name, one in whole["properties"].items()
    }
    made: Schema = {"type": "object", "properties": properties}
    return {**made, "required": whole["required"]} if whole.get("required") else made


_UNDESCRIBED = frozenset(
    {"verdict", "decision", "approved", "best_candidate", "queue_state", "queue_reason"}
)
"""Fields that results carry but output schemas omit: the list of tools has a token budget."""


def output_schema(tool: Tool) -> Schema:
    """Schema of a tool's structured result, `tool.depth` levels deep."""
    whole, definitions = _derive(find(tool.operation).result)
    untold = {*tool.hidden, "durable"}  # no agent does anything with that
    shown = {
        name: {"type": "string"} if "enum" in one else one  # the words would cost tokens
        for name, one in whole["properties"].items()
        if name not in untold
    }
    return _short({**whole, "properties": shown}, definitions, depth=tool.depth + 1)


def described(tool: Tool) -> dict[str, Any]:
    writes = find(tool.operation).writes
    return {
        "name": tool.name,
        "description": tool.about,
        "inputSchema": input_schema(tool),
        "outputSchema": output_schema(tool),
        "annotations": {"destructiveHint": False} if writes else {"readOnlyHint": True},
    }


def _derive(kind: type[Struct]) -> tuple[Schema, dict[str, Schema]]:
    (reference,), definitions = msgspec.json.schema_components([kind])
    return _resolved(reference, definitions), definitions


def _resolved(schema: Schema, definitions: dict[str, Schema]) -> Schema:
    name = schema.get("$ref", "").rpartition("/")[2]
    return definitions[name] if name else schema


def _short(schema: Schema, definitions: dict[str, Schema], depth: int) -> Schema:
    """Schema without what a reader can do without, `depth` levels of objects deep."""
    schema = _resolved(schema, definitions)
    if "anyOf" in schema:
        options = [one for one in schema["anyOf"] if one.get("type") != "null"]
        if len(options) > 1:
            return {"anyOf": [_short(one, definitions, depth) for one in options]}
        return _short(options[0], definitions, depth)
    made = {name: schema[name] for name in _KEPT if name in schema}
    if "pattern" in schema:
        made["pattern"] = ecma(schema["pattern"])
    if "items" in schema:
        made["items"] = _short(schema["items"], definitions, depth)
    if depth and schema.get("properties"):
        made["properties"] = {
            name: _short(one, definitions, depth - 1)
            for name, one in schema["properties"].items()
            if name not in _UNDESCRIBED
        }
    return made


def ecma(pattern: str) -> str:
    r"""Python pattern as JSON Schema has it (ECMA 262): `\Z` and `\A` are `$` and `^`."""
    return pattern.replace(r"\Z", "$").replace(r"\A", "^")


# --- arguments -----------------------------------------------------------------------------------
# A tool's arguments: their type, made from the request's, and reading what a client sends.
#
# Whatever a client sends becomes a request, or an error that says what was wrong with it.

DEPTH_MAX = 4
"""How deep arguments may be nested; none of ours is deeper than a list of texts."""
VALUES_MAX = 10_000
"""How many values one call may carry."""
KEY = Arg("key", "done once per key")
AS = Arg("as", "your name")


class ToolRequest(Struct, frozen=True, kw_only=True):
    """A call as an operation takes it."""

    request: Struct
    key: str | None = None
    acting: str | None = None


@cache
def shape(tool: Tool) -> type[Struct]:
    """Type of a tool's arguments, `key` and `as` among them where it takes them."""
    operation = find(tool.operation)
    words = {word.name: word for word in own_words(operation)}
    fields = [_field(arg, words[arg.field]) for arg in tool.takes]
    fields += [_field(arg, Parameter(name=arg.field)) for arg in common(operation)]
    return msgspec.defstruct(tool.name, fields, forbid_unknown_fields=True, kw_only=True)


def common(operation: AnyOperation) -> tuple[Arg, ...]:
    """What a tool takes besides its own arguments: who acts, and for a write a key."""
    return (KEY, AS) if operation.writes else (AS,) if operation.personal else ()


def _field(arg: Arg, word: Parameter) -> tuple[str, Any, Any]:
    """Name, type and default of an argument; a null says nothing, as leaving it out does."""
    kind, words = bounded(word.hint), Meta(description=arg.words or word.about)
    if word.required or arg.required:
        return arg.shown, Annotated[kind, words], NODEFAULT
    return arg.shown, Annotated[kind | None, words], None


def read(tool: Tool, arguments: Mapping[str, Any]) -> ToolRequest:
    """Request that arguments make; raise `invalid` where they make none."""
    _refuse_odd(arguments)
    if AS not in common(find(tool.operation)):  # many say it in each call; here nobody acts
        arguments = {name: value for name, value in arguments.items() if name != AS.field}
    try:
        given = msgspec.structs.asdict(msgspec.convert(arguments, shape(tool)))
    except ValidationError as error:
        known = ", ".join(one.name for one in msgspec.structs.fields(shape(tool)))
        raise WaggleError(
            "invalid", f"{tool.name}: {error}", f"It takes: {known or 'no arguments'}."
        ) from error
    said = {arg.field: given[arg.shown] for arg in tool.takes if given[arg.shown] is not None}
    request = find(tool.operation).request(**said, **dict(tool.fixed))
    return ToolRequest(request=request, key=given.get(KEY.field), acting=given.get(AS.field))


def _refuse_odd(arguments: Mapping[str, Any]) -> None:
    """Raise `invalid` for what no operation can take: a NUL, endless nesting, too much at all."""
    waiting: list[tuple[Any, int]] = [(arguments, 0)]
    seen = 0
    while waiting:
        value, depth = waiting.pop()
        seen += 1
        if depth > DEPTH_MAX or seen > VALUES_MAX:
            raise WaggleError(
                "invalid",
                f"the arguments are deeper than {DEPTH_MAX} or more than {VALUES_MAX} values",
                "Give the arguments that the tool's input schema names.",
            )
        if isinstance(value, str) and "\0" in value:
            raise WaggleError("invalid", "an argument holds a NUL character", "Leave it out.")
        if isinstance(value, Mapping):
            waiting += [(one, depth + 1) for pair in value.items() for one in pair]
        elif isinstance(value, list):
            waiting += [(one, depth + 1) for one in value]


TEXT_CHARS_MAX = 20_000
"""The longest text in a result; the rest is cut, and said to be."""
ERROR_CHARS_MAX = 1_000
"""The longest message of an error: it may quote what was sent."""
RESULT_BYTES_MAX = 1024 * 1024


Listen = Callable[[Event], None]


def unheard(_event: Event) -> None:
    """Listen to nothing."""


def client_name(said: str) -> str | None:
    """What a client calls itself as an agent may be named; None where nothing is left."""
    return "".join(char for char in said if char.isprintable())[:NAME_CHARS_MAX].strip() or None


class ToolResult(Struct, frozen=True, kw_only=True):
    """What a call came to, in its two forms."""

    fields: dict[str, Any]
    text: str
    error: WaggleError | None = None


class Caller(Struct, frozen=True, kw_only=True):
    """Who acts where a call does not say: what the server was started with."""

    name: str | None = None
    model: str | None = None
    vendor: str | None = None


NOBODY = Caller()


class ToolCall(Call):
    """One call of a tool."""

    @property
    def may_command(self) -> bool:
        """Only where the settings say so: what a client lets its agent run is the client's say."""
        return self.space.config.mcp_commands


class Calls:
    """Answers calls; use from one thread, and close when done."""

    instructions: str = INSTRUCTIONS

    def __init__(self, server: Call, who: Caller = NOBODY) -> None:
        self._server = server
        self._who = who
        self.kept = SpaceHandle(server.open_space, lambda: server.repository.store_dir)
        self.stopped: Future[None] = Future()
        """Is done as soon as what is under way shall stop."""
        self._apart = CancellableThread()
        self.count = 0
        """How many calls and reads were answered."""

    def close(self) -> None:
        """Stop what takes long, and close the store; what was acknowledged is durable already."""
        self._apart.stop()
        self.kept.close()

    def another(self) -> Calls:
        """The same calls on a store of their own, for another thread."""
        return Calls(self._server, self._who)

    def long(
        self, name: str, given: Mapping[str, Any], client: str | None, listen: Listen
    ) -> tuple[Future[ToolResult], Future[None]]:
        """Begin a tool that takes long, beside all others; give its answer, and what stops it."""

        def work(stopped: Future[None]) -> ToolResult:
            calls = self.another()
            calls.stopped = stopped
            try:
                return calls.tool(name, given, client, listen)
            finally:
                calls.close()

        self.count += 1
        return self._apart.begin(work)

    def tools(self) -> Sequence[Tool]:
        return tools.every()

    def resources(self) -> Sequence[Resource]:
        return RESOURCES

    def tool(
        self, name: str, given: Mapping[str, Any], client: str | None, listen: Listen = unheard
    ) -> ToolResult:
        """Call a tool; whatever goes wrong is an answer, too.

        `client` names who acts where neither the call, the server nor its environment does.
        `listen` is told how far long work is.
        """
        self.count += 1
        found = tools.named(name)
        if found is None:
            known = ", ".join(TOOLS)
            return _refusal(WaggleError("usage", f"no tool {name!r}", f"There are: {known}."))
        try:
            return self._tool(found, given, client, listen)
        except WaggleError as error:
            return _refusal(error)
        except Exception as error:  # noqa: BLE001 - a defect is told in the form of every error
            return self._defect(error)

    def _tool(
        self, tool: Tool, given: Mapping[str, Any], client: str | None, listen: Listen
    ) -> ToolResult:
        operation = find(tool.operation)
        asked = read(tool, given)
        call = self.call(client, asked.acting, asked.key, listen)
        call.named, call.spell = asked.acting, as_call
        heed(call, self.stopped)
        result = _hide(call.do(operation, asked.request), tool.hidden)
        text = _cut("\n".join(spelled(visible(row)) for row in operation.show(result)))
        fields = _fields(result)
        # What a write did is told at any length: an error would say that it was not done.
        return ToolResult(fields=fields if operation.writes else _bounded(fields), text=text)

    def call(
        self,
        client: str | None,
        said: str | None = None,
        key: str | None = None,
        listen: Listen = unheard,
    ) -> Call:
        """Context of one call; `said` is who acts by the call's own words.

        Raises `not_allowed` where the server was started for somebody else.
        """
        if said and self._who.name and said != self._who.name:
            raise WaggleError(
                "not_allowed",
                f"this server acts as {self._who.name}; nothing was done as {said}",
                "Leave `as` out. For many agents at one server, start it without `--as`.",
            )
        named = said or self._who.name or self._server.environ.get("WAGGLE_AGENT")
        named = named or client_name(client or "")
        call = ToolCall(
            cwd=self._server.cwd,
            environ=self._server.environ,
            outside=self._server.outside,
            space=self._server.asked,
            key=key,
            acting=named,
            model=self._who.model,
            vendor=self._who.vendor,
            listen=listen,
        )
        call.named, call.unnamed = said, not (said or self._who.name)
        call.lend(self.kept.space())
        return call

    def resource(self, uri: str, client: str | None) -> ToolResult:
        """Read a resource; whatever goes wrong is an answer, too."""
        self.count += 1
        try:
            resource, values = _resource(uri)
            operation = find(resource.operation)
            request = msgspec.convert({**values, **dict(resource.fixed)}, operation.request)
            result = self.call(client).do(operation, request)
            fields = _bounded(_fields(_hide(result, resource.hidden)))
        except WaggleError as error:
            return _refusal(error)
        except Exception as error:  # noqa: BLE001 - a defect is told in the form of every error
            return self._defect(error)
        return ToolResult(fields=fields, text=msgspec.json.encode(fields).decode())

    def _defect(self, error: Exception) -> ToolResult:
        """The answer to a defect of ours; the next call begins with a store opened anew."""
        traceback.print_exception(error)
        self.close()
        return _refusal(unforeseen(error, "Please report it with the server's standard error."))


def _resource(uri: str) -> tuple[Resource, dict[str, str]]:
    """Resource at an address and what the address says; raise `not_found`."""
    for resource in RESOURCES:
        before, _, field = resource.uri.rstrip("}").partition("{")
        if field and uri.startswith(before):
            return resource, {field: unquote(uri.removeprefix(before))}
        if uri == resource.uri:
            return resource, {}
    known = ", ".join(resource.uri for resource in RESOURCES)
    raise WaggleError("not_found", f"there is no resource {uri!r}", f"There are: {known}.")


def _hide(result: Struct, hidden: tuple[str, ...]) -> Struct:
    empty = {name: type(getattr(result, name))() for name in hidden}
    return msgspec.structs.replace(result, **empty)


def _fields(result: Struct) -> dict[str, Any]:
    fields: dict[str, Any] = _plain(msgspec.to_builtins(result))
    return fields


def _bounded(fields: dict[str, Any]) -> dict[str, Any]:
    """What was read back; raise `limit` where it is too long for an agent."""
    if len(msgspec.json.encode(fields)) > RESULT_BYTES_MAX:
        raise WaggleError(
            "limit",
            f"the result is longer than {RESULT_BYTES_MAX} bytes",
            "Ask for less: a limit, or one task or candidate by its id.",
        )
    return fields


def _plain(value: Any) -> Any:  # noqa: ANN401 - any JSON value
    """Value without its nulls, which say nothing; texts are cut, and hide nothing."""
    if isinstance(value, dict):
        return {name: _plain(one) for name, one in value.items() if one is not None}
    if isinstance(value, list | tuple):
        return [_plain(one) for one in value]
    return _cut(spelled(value)) if isinstance(value, str) else value


def _cut(text: str, limit: int = TEXT_CHARS_MAX) -> str:
    more = len(text) - limit
    return text if more <= 0 else f"{text[:limit]}… ({more} more characters)"


def _refusal(error: WaggleError) -> ToolResult:
    fields = error.to_dict()
    fields["message"] = _cut(error.message, ERROR_CHARS_MAX)
    fields["next"] = with_calls(error.next_step)
    text = f"{error.code}: {fields['message']}.{error.doubt}\n{fields['next']}"
    return ToolResult(fields={"error": fields}, text=text, error=error)
