"""A real Ollama on loopback, for a test or a benchmark."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from tests.support.ledger.servers import run_server
from tests.support.ports import reserve_port
from tools.download_model import get_model_directory

TEST_MODEL = "HuggingFaceTB/SmolLM2-135M-Instruct"
"""The model that `make download-model` downloads."""
CHATML_MODELFILE = '''\
FROM {weights}
TEMPLATE """{{{{ range .Messages }}}}<|im_start|>{{{{ .Role }}}}
{{{{ .Content }}}}<|im_end|>
{{{{ end }}}}<|im_start|>assistant
"""
PARAMETER stop <|im_end|>
'''


class OllamaServer:
    """A running Ollama. `url` is the value of OLLAMA_HOST for its clients."""

    def __init__(self, directory: Path) -> None:
        self.url = f"http://127.0.0.1:{reserve_port()}"
        self.base_url = f"{self.url}/v1"
        self._directory = directory
        # None of the user's settings may reach it, and it writes a key into its home.
        self.environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(directory),
            "TMPDIR": str(directory),
            "OLLAMA_HOST": self.url,
            "OLLAMA_MODELS": str(directory / "models"),
            "OLLAMA_NO_CLOUD": "1",
        }

    def import_model(
        self, name: str, weights: Path, *, quantize: str | None = None, **parameters: float
    ) -> None:
        """Import the safetensors directory `weights` of a ChatML model as `name`.

        `quantize` is a level such as "q8_0". `parameters` are those of a Modelfile, such as
        `num_ctx` and `num_predict`.
        """
        text = CHATML_MODELFILE.format(weights=weights.resolve())
        self._create_model(name, text, parameters, quantize)

    def derive_model(
        self,
        name: str,
        base: str,
        system: str,
        examples: Iterable[tuple[str, str]],
        **parameters: float,
    ) -> None:
        """Create `name` from the model `base`, whose chats start with `system` and `examples`."""
        text = f'FROM {base}\nSYSTEM """{system}"""\n'
        for prompt, reply in examples:
            text += f'MESSAGE user """{prompt}"""\nMESSAGE assistant """{reply}"""\n'
        self._create_model(name, text, parameters, None)

    def has_model(self, name: str) -> bool:
        """Return whether the model `name` exists."""
        argv = ["ollama", "show", name]
        completed = subprocess.run(argv, env=self.environment, capture_output=True, check=False)
        return completed.returncode == 0

    def _create_model(
        self, name: str, text: str, parameters: dict[str, float], quantize: str | None
    ) -> None:
        for parameter, value in parameters.items():
            text += f"PARAMETER {parameter} {value}\n"
        modelfile = self._directory / "Modelfile"
        modelfile.write_text(text)
        argv = ["ollama", "create", name, "--file", str(modelfile)]
        if quantize:
            argv += ["--quantize", quantize]
        completed = subprocess.run(
            argv, env=self.environment, capture_output=True, text=True, check=False
        )
        # Its error follows pages of progress bars.
        assert completed.returncode == 0, completed.stderr[-500:]


def has_ollama() -> bool:
    """Return whether Ollama is installed (conda-forge: ollama)."""
    return shutil.which("ollama") is not None


def require_test_model() -> Path:
    """Return the directory of `TEST_MODEL`, or skip the test if it or Ollama is missing."""
    if not has_ollama():
        pytest.skip("Ollama is not installed (conda-forge: ollama): a real model is NOT tested")
    weights = get_model_directory(TEST_MODEL)
    if not weights.exists():
        pytest.skip("the model is missing (run `make download-model`): a real model is NOT tested")
    return weights


@contextmanager
def run_ollama(directory: Path) -> Iterator[OllamaServer]:
    """Run Ollama with its files in `directory`, and stop it and its model runners afterwards."""
    directory.mkdir(parents=True, exist_ok=True)
    ollama = OllamaServer(directory)
    settings = [f"{name}={value}" for name, value in ollama.environment.items()]
    # It prints a line for each request, which would bury a benchmark's output.
    argv = ["env", "-i", *settings, "sh", "-c", "exec ollama serve > /dev/null"]
    with run_server(argv, "Listening on"):
        yield ollama
