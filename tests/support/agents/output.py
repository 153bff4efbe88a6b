"""The output formats of clients, by name."""

from __future__ import annotations

from waggle.agents import acp
from waggle.isolation.clients import CLIENTS
from waggle.isolation.clients.output.transcript_parser import OutputFormat

FORMATS: dict[str | None, OutputFormat | None] = {
    None: None,
    "acp": acp.OUTPUT_FORMAT,
    **{client.name: client.output for client in CLIENTS},
}
