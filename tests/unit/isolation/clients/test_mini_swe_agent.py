"""mini-swe-agent's output and trajectory, reduced to the parts that are parsed."""

from __future__ import annotations

import json
from datetime import UTC, datetime
from pathlib import Path

import pytest

from waggle.agents.command_lines import build_launch, resolve_agent_spec
from waggle.agents.runs.session_files import read_session_files
from waggle.base.errors import WaggleError
from waggle.isolation.clients.mini_swe_agent import MINI_SWE_AGENT
from waggle.isolation.clients.output.transcript_parser import TranscriptReader


def create_reader() -> TranscriptReader:
    return TranscriptReader(MINI_SWE_AGENT.output, lambda: datetime(2026, 1, 1, tzinfo=UTC))


def test_it_does_not_start_without_a_sandbox() -> None:
    with pytest.raises(WaggleError, match="without a sandbox"):
        build_launch(resolve_agent_spec("mini-swe-agent"), "go", sandboxed=False)


def test_step_ends_an_error_and_reports_the_cost() -> None:
    reader = create_reader()
    reader.feed(b"Retrying <unknown> in 4 seconds as it raised X: litellm.RateLimitError: 429.\n")
    error = reader.summary.error
    assert error is not None
    assert error.kind == "limit"
    assert reader.feed(b"mini-swe-agent (step 1, $0.02):\n") == "takes step 1"
    assert (reader.summary.error, reader.summary.cost_microusd) == (None, 20_000)


@pytest.mark.parametrize(
    ("status", "message"),
    [("Submitted", "It adds now."), ("LimitsExceeded", "it stopped with LimitsExceeded")],
)
def test_trajectory_has_the_usage_and_the_ending(tmp_path: Path, status: str, message: str) -> None:
    extra = {"response": {"usage": {"total_tokens": 1020}}}
    info = {
        "config": {"model": {"model_name": "openai/x"}},
        "model_stats": {"instance_cost": 0.0123},
        "exit_status": status,
        "submission": "",
    }
    messages = [{"role": "user"}, {"role": "assistant", "content": "It adds now.", "extra": extra}]
    path = tmp_path / ".config/mini-swe-agent/last_mini_run.traj.json"
    reader = create_reader()
    read_session_files(reader, "mini-swe-agent", str(tmp_path))  # it has not been written yet
    path.parent.mkdir(parents=True)
    path.write_text(json.dumps({"info": info, "messages": messages}))
    for _ in range(2):
        read_session_files(reader, "mini-swe-agent", str(tmp_path))
    summary = reader.summary
    assert (summary.model, summary.tokens, summary.cost_microusd) == ("openai/x", 1020, 12_300)
    assert summary.last_message == message
