"""mini-swe-agent, which has only a shell tool and prints its conversation as plain text."""

from __future__ import annotations

import re
from collections.abc import Sequence

import msgspec

from waggle.base.errors import WaggleError
from waggle.base.utils.clock import NAME_CHARS_MAX
from waggle.isolation.clients import providers
from waggle.isolation.clients.base import PROMPT_PLACEHOLDER, Client, ReadFiles
from waggle.isolation.clients.files import ClientFiles
from waggle.isolation.clients.output.events import dollars_to_microusd, join_texts, sum_tokens
from waggle.isolation.clients.output.token_counts import TokenCounts
from waggle.isolation.clients.output.transcript_parser import (
    OutputFormat,
    TranscriptReader,
    flatten_output,
)

_DIRECTORIES = (".config/mini-swe-agent", "Library/Application Support/mini-swe-agent")
"""Its directory on Linux and on macOS."""
_STEP = re.compile(r"mini-swe-agent \(step (\d{1,9}), \$(\d{1,9}\.\d\d)\):")
"""Matches the heading of a reply, which has the cost so far in whole cents."""


def _refuse_unsandboxed_start(_tests: Sequence[str]) -> tuple[str, ...]:
    """Raise `invalid`: it edits files only through its shell, and nobody can confirm commands."""
    raise WaggleError(
        "invalid",
        "mini-swe-agent was not started, because without a sandbox it could run any command",
        "Use a sandbox (see `waggle doctor`). To accept the risk, give its command line: "
        "--agent 'mini-swe-agent --yolo --exit-immediately --task={prompt}'.",
    )


def _parse_line(reader: TranscriptReader, text: str) -> str | None:
    step = _STEP.fullmatch(text)
    if step is None:
        return None
    if step[1] == "1":  # every start begins a new conversation
        reader.usage.close_conversation()
    reader.record_thinking()
    reader.record_recovered_usage(TokenCounts(), dollars_to_microusd(float(step[2])))
    return f"takes step {step[1]}"


def _read_session(reader: TranscriptReader, read_files: ReadFiles) -> None:
    """Record the model, the usage and the final message from the trajectory."""
    text = "".join(read_files(directory, "last_mini_run.traj.json") for directory in _DIRECTORIES)
    trajectory = msgspec.json.decode(text)
    info, messages = trajectory["info"], trajectory["messages"]
    model = info["config"]["model"]["model_name"]
    reader.update_summary(model=flatten_output(model, NAME_CHARS_MAX))
    responses = filter(None, (message.get("extra", {}).get("response") for message in messages))
    tokens = TokenCounts()
    for response in responses:
        total = sum_tokens(response["usage"], "total_tokens")
        output = min(total, sum_tokens(response["usage"], "completion_tokens"))
        tokens += TokenCounts(total - output, output)
    cost = float(info["model_stats"]["instance_cost"])
    reader.record_recovered_usage(tokens, dollars_to_microusd(cost))
    if info["exit_status"] == "Submitted":
        *_, reply = (message for message in messages if message.get("role") == "assistant")
        reader.record_message(info["submission"] or join_texts(reply["content"]))
    elif info["exit_status"] and reader.summary.error is None:  # it exits with 0 at its limits
        reader.record_error(f"it stopped with {info['exit_status']}", "failed")


MINI_SWE_AGENT = Client(
    name="mini-swe-agent",
    program="mini-swe-agent",
    vendor="SWE-agent",
    source="https://mini-swe-agent.com/latest/usage/mini/",
    note=(
        "Needs a sandbox, and cannot resume a conversation. By default it stops when it has "
        "spent $3, and ends each command after 30 s. Name a model as provider/model."
    ),
    base_args=("--exit-immediately",),
    sandboxed_args=("--yolo",),
    unsandboxed_args=_refuse_unsandboxed_start,
    trailing_args=(f"--task={PROMPT_PLACEHOLDER}",),
    # Without MSWEA_CONFIGURED it starts an interactive setup.
    environ={"MSWEA_CONFIGURED": "true", "MSWEA_SILENT_STARTUP": "1", "COLUMNS": "1000"},
    output=OutputFormat(
        parse_line=_parse_line,
        retry_pattern=r"^(?:Retrying .*? as it raised \w+: )?(?:litellm\.\w+: )+(.+)",
    ),
    read_session=_read_session,
    reports_cost=False,  # it does only for the models that it knows
    model_setting="MSWEA_MODEL_NAME",
    url_variables=("OPENAI_API_BASE",),
    cloud_selectors={
        cloud: pattern.replace("model)", "model(_name)?)")
        for cloud, pattern in providers.CLOUD_SELECTORS_BY_MODEL.items()
    },
    files=ClientFiles(
        settings=tuple(f"{directory}/.env" for directory in _DIRECTORIES),
        variable_prefix="MSWEA_|LITELLM_MODEL_REGISTRY_PATH",
        relocations={_DIRECTORIES[0]: ("MSWEA_GLOBAL_CONFIG_DIR", "")},
    ),
)
