"""MCP benchmarks: starting the server, calling tools, and the token cost for an agent."""

from __future__ import annotations

import asyncio
import json
import os
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from time import perf_counter

import bpe_openai  # type: ignore[import-untyped]
from mcp import ClientSession, StdioServerParameters
from mcp.client.stdio import stdio_client

from bench.speed import commands, fixtures, sample_store
from bench.speed.sizes import Sizes
from bench.speed.table import Goal, Row, Section
from bench.speed.timing import Samples, make_timer, measure_alternately, report_progress
from waggle.commands.status.prime import TOKENS_MAX
from waggle.mcp.protocol import load_schema_cache
from waggle.mcp.tools import TOOLS_TOKENS_MAX

_TOKENIZER = "o200k_base"
_IMPORT = (sys.executable, "-c", "import mcp")
_PYTHON = (sys.executable, "-c", "import sqlite3")
_SETTING = (
    "`waggle mcp` runs as its own process, and the official SDK's client calls it over stdio. A "
    "start ends when the handshake is complete. A call includes the work of both client and "
    "server, and for a vote a durable insert. The store has a few hundred entries: tasks, "
    "claims, candidates, facts, conflicts and members. Tokens are counted with `{tokenizer}`, "
    "for the whole tool list as clients receive it and for the output of `waggle prime` in that "
    "store."
)


def measure(sizes: Sizes, directory: Path) -> Section:
    """Run all MCP benchmarks."""
    report_progress("the MCP server")
    repo_dir = fixtures.create_repository(directory / "serving")
    with fixtures.open_space(repo_dir) as space:
        candidate = sample_store.populate_store(space)
    rows = (
        _measure_startup(sizes, repo_dir),
        *asyncio.run(_measure_calls(sizes, repo_dir, candidate)),
        _measure_tool_list(),
        *_measure_prime(sizes, repo_dir),
    )
    setting = _SETTING.format(tokenizer=_TOKENIZER)
    return Section(title="MCP", setting=setting, rows=rows)


@asynccontextmanager
async def _open_session(repo_dir: Path) -> AsyncIterator[ClientSession]:
    """Start a server in a repository, complete the handshake and yield the session."""
    server = StdioServerParameters(
        command=sys.executable, args=["-m", "waggle", "mcp"], cwd=repo_dir, env=dict(os.environ)
    )
    async with stdio_client(server) as (source, sink), ClientSession(source, sink) as session:
        await session.initialize()
        yield session


async def _time_startup(repo_dir: Path) -> float:
    started_at = perf_counter()
    async with _open_session(repo_dir):
        return perf_counter() - started_at


def _measure_startup(sizes: Sizes, repo_dir: Path) -> Row:
    measured, reference = measure_alternately(
        sizes.server_starts,
        lambda: asyncio.run(_time_startup(repo_dir)),
        make_timer(lambda: commands.run_process(_IMPORT, repo_dir)),
    )
    return Row(
        label="`waggle mcp`, from its start to the end of the handshake",
        measured=measured,
        baseline=reference,
        baseline_label='`python -c "import mcp"`',
    )


async def _measure_calls(sizes: Sizes, repo_dir: Path, candidate: str) -> list[Row]:
    """Measure tool calls alternately with a ping, in one session."""
    async with _open_session(repo_dir) as session:

        async def call_tool(tool: str, arguments: dict[str, object]) -> None:
            answer = await session.call_tool(tool, arguments)
            assert not answer.is_error, answer

        async def ping(_number: int) -> None:
            await session.send_ping()

        async def get_fact(number: int) -> None:
            await call_tool("fact_get", {"entity": sample_store.name_entity(number)})

        async def vote(number: int) -> None:
            await call_tool("vote", {"candidate": candidate, "score": number % 101})

        await session.list_tools()  # Clients list the tools first, to validate results.
        columns: tuple[list[float], ...] = ([], [], [])
        for number in range(sizes.server_calls):
            for column, work in zip(columns, (ping, get_fact, vote), strict=True):
                column.append(await _time_call(work, number))
    pings, facts, votes = (Samples(tuple(column)) for column in columns)
    return [
        Row(label=f"a call of `{tool}`", measured=measured, baseline=pings, baseline_label="a ping")
        for tool, measured in (("fact_get", facts), ("vote", votes))
    ]


async def _time_call(work: Callable[[int], Awaitable[None]], number: int) -> float:
    started_at = perf_counter()
    await work(number)
    return perf_counter() - started_at


def _count_tokens(text: str) -> Samples:
    count = len(bpe_openai.get_encoding(_TOKENIZER).encode(text))
    return Samples((float(count),), "tokens")


def _measure_tool_list() -> Row:
    listed = load_schema_cache()["tools"]
    text = json.dumps(listed, separators=(",", ":"), ensure_ascii=False)
    return Row(
        label=f"the list of {len(listed)} tools",
        measured=_count_tokens(text),
        goals=(Goal(limit=TOOLS_TOKENS_MAX, of="figure"),),
    )


def _measure_prime(sizes: Sizes, repo_dir: Path) -> tuple[Row, ...]:
    goals = (Goal(limit=TOKENS_MAX, of="figure"),)

    def run_prime(*options: str) -> str:
        argv: tuple[str | Path, ...] = (commands.WAGGLE, "prime", *options)
        return commands.run_process(argv, repo_dir, WAGGLE_AGENT=sample_store.NEWCOMER.name).stdout

    text = run_prime()
    missing = [name for name in sample_store.EXPECTED_SECTIONS if f"\n{name}:" not in text]
    assert not missing, f"the store has nothing for {missing}"
    measured, python = measure_alternately(
        sizes.commands,
        make_timer(run_prime),
        make_timer(lambda: commands.run_process(_PYTHON, repo_dir)),
    )
    return (
        Row(label="the output of `waggle prime`", measured=_count_tokens(text), goals=goals),
        Row(
            label="the same with `--json`", measured=_count_tokens(run_prime("--json")), goals=goals
        ),
        Row(
            label="`waggle prime` as a command",
            measured=measured,
            baseline=python,
            baseline_label='`python -c "import sqlite3"`',
        ),
    )
