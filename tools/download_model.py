"""Downloads a small language model from Hugging Face, for Ollama to import.

    python -m tools.download_model HuggingFaceTB/SmolLM2-135M-Instruct

A model's directory in `.models` exists only once all of its files are complete.
"""

from __future__ import annotations

import argparse
import hashlib
import tempfile
from pathlib import Path

import httpx

MODELS_DIRECTORY = Path(__file__).resolve().parents[1] / ".models"
WEIGHTS_SHA256 = {
    "HuggingFaceTB/SmolLM2-135M-Instruct": (
        "5af571cbf074e6d21a03528d2330792e532ca608f24ac70a143f6b369968ab8c"
    ),
    "HuggingFaceTB/SmolLM2-360M-Instruct": (
        "e6bffe7435d7ddc10fd3b9a9efd429dafbacb1cb17015fb5562664e7532bf86e"
    ),
    "HuggingFaceTB/SmolLM2-1.7B-Instruct": (
        "f55217be716b6a997b97b9d8d7eb6fad02e00858f5010ec24f64603c3a98a0e8"
    ),
}
WEIGHTS_FILE = "model.safetensors"
FILES = (
    "config.json",
    "generation_config.json",
    "special_tokens_map.json",
    "tokenizer.json",
    "tokenizer_config.json",
    WEIGHTS_FILE,
)
SILENCE_S_MAX = 300


def get_model_directory(repository: str) -> Path:
    """Return the directory that holds the model of `repository` once it is downloaded."""
    return MODELS_DIRECTORY / repository


def download_model(repository: str) -> Path:
    """Download the model of `repository` unless that is done, and return its directory."""
    directory = get_model_directory(repository)
    if directory.exists():
        return directory
    expected_sha256 = WEIGHTS_SHA256[repository]
    directory.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="partial-", dir=directory.parent) as temporary:
        partial = Path(temporary, "model")
        partial.mkdir()
        for name in FILES:
            url = f"https://huggingface.co/{repository}/resolve/main/{name}"
            _download_file(url, partial / name)
        _verify_file(partial / WEIGHTS_FILE, expected_sha256)
        partial.rename(directory)
    return directory


def _download_file(url: str, path: Path) -> None:
    with httpx.stream("GET", url, follow_redirects=True, timeout=SILENCE_S_MAX) as response:
        response.raise_for_status()
        with path.open("wb") as file:
            file.writelines(response.iter_bytes())


def _verify_file(path: Path, expected_sha256: str) -> None:
    with path.open("rb") as file:
        sha256 = hashlib.file_digest(file, "sha256").hexdigest()
    if sha256 != expected_sha256:
        raise RuntimeError(
            f"The download was discarded: the SHA-256 of {path.name} is {sha256}, "
            f"but {expected_sha256} is pinned."
        )


def main() -> None:
    """Download the model that the command line names."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("repository", choices=WEIGHTS_SHA256)
    download_model(parser.parse_args().repository)


if __name__ == "__main__":
    main()
