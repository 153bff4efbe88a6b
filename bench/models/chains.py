"""Runs the chain of one arm through `space.decide`."""

from __future__ import annotations

import json
import shlex
from collections import Counter, defaultdict
from functools import partial
from typing import Any

import httpx
from tests.support import model_server

from bench.models.arms import (
    EXPLAINED_TOKENS_MAX,
    GREEDY,
    MODELS,
    REPLY_TOKENS_MAX,
    Arm,
    PromptForm,
    Sampler,
    get_served_name,
)
from bench.models.records import ChainRecord, StepRecord
from bench.models.workload import EXAMPLES, STEPS, Step, build_chain
from waggle import __version__
from waggle.agents.steps.step_agents import StepAgent
from waggle.core.winners.step_result import DecidedStep, OpenQuestionError
from waggle.interfaces.api.space import Space
from waggle.isolation.clients.reply_schemas import EXPLANATION_KEY, VALUE_KEY

SEEDS_PER_STEP = 100
SILENCE_S_MAX = 600


async def build_examples(space: Space, form: PromptForm) -> list[tuple[str, str]]:
    """Return the prompt and the reply of each example, worded as those of an endpoint are."""
    if form is PromptForm.BARE:
        return [(step.question, str(step.total)) for step in EXAMPLES]
    explain = form is PromptForm.EXPLAINED
    replies = [_format_example(step, explain=explain) for step in EXAMPLES]
    remaining = iter(replies)
    provider = model_server.Ollama(["example"])
    with model_server.run_model_server(
        provider, lambda _request: model_server.text(next(remaining))
    ) as server:
        agent = f"ollama:example --base-url {server.base_url}"
        after = None
        for step in EXAMPLES:
            decided = await space.decide(
                step.question, agents=agent, lead=1, type=int, after=after, explain=explain
            )
            if form is PromptForm.LINKED:
                after = decided
    prompts = [request.prompt for request in server.chat_requests]
    return list(zip(prompts, replies, strict=True))


def _format_example(step: Step, *, explain: bool) -> str:
    if explain:
        # After examples with spaces, the model wants two in a row, which Ollama's grammar forbids.
        reply = {EXPLANATION_KEY: step.working, VALUE_KEY: step.total}
        return json.dumps(reply, separators=(",", ":"))
    return json.dumps({VALUE_KEY: step.total})


class ChainRunner:
    """Decides the chain `seed` in `space`, which must be empty."""

    def __init__(self, space: Space, base_url: str, arm: Arm, seed: int) -> None:
        self._space = space
        self._base_url = base_url
        self._arm = arm
        self._seed = seed
        self._steps = build_chain(seed)
        self._after: DecidedStep[int] | None = None
        self._outcomes: list[tuple[str, int | None]] = []
        self._function_tokens: list[int] = []

    async def decide_step(self, index: int) -> None:
        """Decide the step `index`. It starts from the true total, whatever was chosen before."""
        arm = self._arm
        step = self._steps[index]
        decided = None
        try:
            decided = await self._space.decide(
                step.question,
                agents=self._list_agents(index),
                lead=arm.lead,
                check=partial(self._check_backward, index) if arm.has_check else None,
                type=int,
                key=f"step-{index}",
                explain=arm.form is PromptForm.EXPLAINED,
                quote_after=arm.form is not PromptForm.UNQUOTED,
                after=self._after,
            )
            self._outcomes.append((decided.task, decided.value))
        except OpenQuestionError as error:
            self._outcomes.append((error.task, None))
        if arm.form not in {PromptForm.LINKED, PromptForm.UNQUOTED}:
            return
        if decided is None or decided.value != step.total:
            # The next prompt must show what it would show after a right answer.
            decided = await self._space.decide(
                step.question,
                agents=lambda _prompt: step.total,
                lead=1,
                type=int,
                key=f"correction-{index}",
                after=self._after,
            )
        self._after = decided

    def build_record(self, name: str) -> ChainRecord:
        """Return the steps so far and their cost, as those of the arm `name`."""
        costs = self._space.cost()
        tokens: Counter[str] = Counter()
        for row in costs.agents:
            model = next(model for model in MODELS if model.name in row.name)
            tokens[model.name] += row.cost.tokens or 0
        for count in self._function_tokens:
            tokens[GREEDY.model.name] += count
        calls = costs.total.answers + len(self._function_tokens)
        replies = _read_replies(self._space)
        steps = [StepRecord(chosen, replies[task]) for task, chosen in self._outcomes]
        return ChainRecord(name, self._seed, calls, dict(tokens), steps, __version__)

    def _list_agents(self, index: int) -> list[StepAgent]:
        if self._arm.form is PromptForm.BARE:
            return [partial(self._ask_bare_question, self._steps[index])]
        return [self._format_agent(sampler, index) for sampler in self._arm.samplers]

    def _format_agent(self, sampler: Sampler, index: int) -> str:
        explains = self._arm.form is PromptForm.EXPLAINED
        options = {
            "--base-url": self._base_url,
            "--temperature": sampler.temperature,
            "--max-tokens": EXPLAINED_TOKENS_MAX if explains else REPLY_TOKENS_MAX,
            "--seed": get_step_seed(self._seed, index),
        }
        words = [f"ollama:{get_served_name(sampler.model, self._arm.form)}"]
        for option, value in options.items():
            words += [option, str(value)]
        return shlex.join(words)

    async def _check_backward(self, index: int, value: int) -> bool:
        """Return whether the model gets from `value` back to the total before the step."""
        step = self._steps[index]
        try:
            undone = await self._space.decide(
                Step(value, -step.change).question,
                agents=self._format_agent(GREEDY, index),
                lead=1,
                attempts=1,
                type=int,
                key=f"check-{index}",
            )
        except OpenQuestionError:
            return False
        return bool(undone.value == step.before)

    def _ask_bare_question(self, step: Step, _prompt: str) -> str:
        body = {
            "model": get_served_name(GREEDY.model, PromptForm.BARE),
            "messages": [{"role": "user", "content": step.question}],
            "temperature": GREEDY.temperature,
            "max_tokens": REPLY_TOKENS_MAX,
        }
        url = f"{self._base_url}/chat/completions"
        response = httpx.post(url, json=body, timeout=SILENCE_S_MAX, trust_env=False)
        completion: dict[str, Any] = response.raise_for_status().json()
        self._function_tokens.append(completion["usage"]["total_tokens"])
        choice = completion["choices"][0]
        if choice["finish_reason"] != "stop":
            return ""
        return str(choice["message"]["content"])


def get_step_seed(chain_seed: int, index: int) -> int:
    """Return the seed of the first sample of a step. All arms share it."""
    return (chain_seed * STEPS + index) * SEEDS_PER_STEP


def _read_replies(space: Space) -> dict[str, list[str | None]]:
    """Return the replies to each task, in the order of their sample numbers."""
    numbered: dict[str, dict[int, str | None]] = defaultdict(dict)
    for entry in space.log(limit=0, raw=True).entries:
        if entry.kind == "candidate.publish":
            fields = json.loads(entry.line)
            number = int(fields["by"]["name"].rpartition("#")[2])
            text = None if fields.get("malformed") else fields.get("text")
            numbered[fields["task"]][number] = text
    return {task: [texts[key] for key in sorted(texts)] for task, texts in numbered.items()}
