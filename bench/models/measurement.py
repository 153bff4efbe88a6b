"""Runs arms against a real Ollama, and continues after the last finished chain."""

from __future__ import annotations

import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.support.ollama import OllamaServer, run_ollama
from tools.download_model import download_model

import waggle
from bench.models.arms import ARMS, EXPLAINING_SYSTEM, SYSTEM, Model, PromptForm, get_served_name
from bench.models.chains import ChainRunner, build_examples
from bench.models.records import ChainRecord, append_records, read_records
from bench.models.workload import STEPS
from bench.speed.fixtures import run_git
from waggle.interfaces.api.space import Space

QUANTIZATION = "q8_0"
MODEL_PARAMETERS = {
    "num_ctx": 1024,
    "num_thread": 1,  # several threads wait for each other if the machine is busy
    "repeat_penalty": 1,  # a right answer often repeats a digit of the question
}


@contextmanager
def open_empty_space() -> Iterator[Space]:
    """Yield the space of a temporary repository."""
    with tempfile.TemporaryDirectory(prefix="waggle-") as directory:
        run_git(Path(directory), "init", "--quiet")
        with waggle.open(directory, init=True) as space:
            yield space


async def measure_arms(directory: Path, names: Sequence[str], seeds: range) -> list[ChainRecord]:
    """Return the chains `seeds` of the arms `names`, and run those that `directory` lacks."""
    progress = directory / "finished.jsonl"
    finished = {(record.arm, record.seed) for record in _read_current_records(progress)}
    with run_ollama(directory) as ollama:
        # Ollama caches only the last prompt, so the forms must not alternate.
        for form in PromptForm:
            of_form = [name for name in names if ARMS[name].form is form]
            for model in {sampler.model for name in of_form for sampler in ARMS[name].samplers}:
                await _prepare_model(ollama, model, form)
            for seed in seeds:
                missing = [name for name in of_form if (name, seed) not in finished]
                if missing:
                    append_records(progress, await _run_chain(ollama.base_url, missing, seed))
                    print(f"chain {seed}: {', '.join(missing)}", flush=True)
    records = _read_current_records(progress)
    return [record for record in records if record.arm in names and record.seed in seeds]


def _read_current_records(path: Path) -> list[ChainRecord]:
    # Another version may have worded its prompts differently.
    return [record for record in read_records(path) if record.version == waggle.__version__]


async def _prepare_model(ollama: OllamaServer, model: Model, form: PromptForm) -> None:
    if not ollama.has_model(model.name):
        ollama.import_model(model.name, download_model(model.repository), quantize=QUANTIZATION)
    with open_empty_space() as space:
        examples = await build_examples(space, form)
    name = get_served_name(model, form)
    system = EXPLAINING_SYSTEM if form is PromptForm.EXPLAINED else SYSTEM
    # Ollama would put the text of `--system` after the examples.
    ollama.derive_model(name, model.name, system, examples, **MODEL_PARAMETERS)


async def _run_chain(base_url: str, names: Sequence[str], seed: int) -> list[ChainRecord]:
    with ExitStack() as stack:
        runners = {}
        for name in names:
            space = stack.enter_context(open_empty_space())
            runners[name] = ChainRunner(space, base_url, ARMS[name], seed)
        # The arms take each step in a row, so that they share the cached prompt.
        for index in range(STEPS):
            for runner in runners.values():
                await runner.decide_step(index)
        return [runner.build_record(name) for name, runner in runners.items()]
