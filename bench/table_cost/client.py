"""Label ./rows.csv into ./labels.csv, and print a report: `python client.py WAY`.

The peers run this in their own environment, so it imports nothing from the benchmarks.
"""

from __future__ import annotations

import asyncio
import csv
import hashlib
import json
import os
import re
import sqlite3
import ssl
import sys
import time
from collections import Counter
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

MODELS = ("first", "second", "third")
QUESTION = "Label this ticket.\n\n"
SCHEMA = {
    "type": "object",
    "properties": {"label": {"type": "string", "enum": ["even", "odd"]}},
    "required": ["label"],
    "additionalProperties": False,
}
LEAD = 2
SAMPLES_MAX = 8
JOBS = 64

AskModel = Callable[[dict[str, Any]], Awaitable[str]]


async def label_by_hand(ask_model: AskModel) -> None:
    """Vote as a careful program would: each reply is durable before it counts."""
    cache = sqlite3.connect("replies.db", isolation_level=None)
    cache.execute("PRAGMA journal_mode=WAL")
    cache.execute("PRAGMA synchronous=FULL")
    cache.execute("CREATE TABLE IF NOT EXISTS reply(request TEXT PRIMARY KEY, content TEXT)")
    json_schema = {"name": "answer", "schema": SCHEMA, "strict": True}

    async def take_sample(text: str, number: int) -> str:
        request = {
            "model": MODELS[number % len(MODELS)],
            "messages": [{"role": "user", "content": QUESTION + text}],
            "response_format": {"type": "json_schema", "json_schema": json_schema},
        }
        key = hashlib.sha256(json.dumps([number, request]).encode()).hexdigest()
        cached = cache.execute("SELECT content FROM reply WHERE request = ?", [key]).fetchone()
        if cached is None:
            cached = [await ask_model(request)]
            cache.execute("INSERT INTO reply VALUES(?, ?)", [key, *cached])
        return str(json.loads(cached[0])["label"])

    async def vote(text: str) -> str:
        votes: Counter[str] = Counter()
        lacking = LEAD
        while 0 < lacking <= SAMPLES_MAX - votes.total():
            numbers = range(votes.total(), votes.total() + lacking)
            votes.update(await asyncio.gather(*(take_sample(text, number) for number in numbers)))
            counts = [*sorted(votes.values(), reverse=True), 0]
            lacking = LEAD - (counts[0] - counts[1])
        return votes.most_common(1)[0][0]

    rows = read_rows()
    waiting = iter(rows)

    async def label_in_turn() -> None:
        for row in waiting:
            row["answer.label"] = await vote(row["text"])

    await asyncio.gather(*(label_in_turn() for _ in range(JOBS // LEAD)))
    write_rows(rows)


def read_rows() -> list[dict[str, str]]:
    with open("rows.csv", newline="", encoding="utf-8") as file:
        return list(csv.DictReader(file))


def write_rows(rows: list[dict[str, str]]) -> None:
    with open("labels.csv", "w", newline="", encoding="utf-8") as file:
        writer = csv.DictWriter(file, list(rows[0]))
        writer.writeheader()
        writer.writerows(rows)


async def run_loop() -> float:
    """Use one httpx client for each connection, which avoids the cost of its pool."""
    import httpx

    started_cpu_s = time.process_time()
    url = f"{os.environ['OPENAI_BASE_URL']}/chat/completions"
    context = ssl.create_default_context()
    idle = [httpx.AsyncClient(verify=context, timeout=300) for _ in range(JOBS)]

    async def ask_model(request: dict[str, Any]) -> str:
        client = idle.pop()
        response = await client.post(url, json=request)
        idle.append(client)
        return str(response.raise_for_status().json()["choices"][0]["message"]["content"])

    await label_by_hand(ask_model)
    return started_cpu_s


async def run_sdk() -> float:
    import openai

    async with openai.AsyncOpenAI() as client:
        completions = client.chat.completions  # this imports most of the package
        started_cpu_s = time.process_time()

        async def ask_model(request: dict[str, Any]) -> str:
            completion = await completions.create(**request)
            return str(completion.choices[0].message.content)

        await label_by_hand(ask_model)
    return started_cpu_s


async def run_waggle() -> float:
    import waggle

    with waggle.open(init=True) as space:
        started_cpu_s = time.process_time()
        await space.decide_rows(
            QUESTION + "{{text}}",
            "rows.csv",
            out="labels.csv",
            agents=[f"openai:{model}" for model in MODELS],
            schema=SCHEMA,
            attempts=SAMPLES_MAX,
            jobs=JOBS,
        )
    return started_cpu_s


def read_peak_mib() -> float:
    # `ru_maxrss` would start at the size of the parent.
    status = Path("/proc/self/status").read_text(encoding="utf-8")
    return int(re.findall(r"VmHWM:\s*(\d+)", status)[0]) / 1024


WAYS = {"loop": run_loop, "sdk": run_sdk, "waggle": run_waggle}

if __name__ == "__main__":
    start_cpu_s = asyncio.run(WAYS[sys.argv[1]]())
    print(json.dumps({"start_cpu_s": start_cpu_s, "peak_mib": read_peak_mib()}))
