"""The recorded answers of language models, and the panels and rows that are drawn from them."""

from __future__ import annotations

import csv
import gzip
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from random import Random

from msgspec import Struct

DATA_FILE = "answers.csv.gz"
UNSOLVED = "unsolved"
"""The right answer of a question that every model got wrong, for which the data names none."""


class RecordedReply(Struct, frozen=True):
    """What one model has answered to one question."""

    answer: str
    """One letter, or "" if the reply had none."""
    confidence: int | None


class Recordings(Struct, frozen=True):
    """All replies by question and model, and the right answers by question."""

    replies: Mapping[str, Mapping[str, RecordedReply]]
    right_answers: Mapping[str, str]
    ranking: Sequence[str]
    """The models, best first, by their answers to all questions."""


class PanelKind(Struct, frozen=True):
    """Panels of `size` models, drawn from the best `pool` ones."""

    title: str
    size: int
    pool: int


PANEL_KINDS = (
    PanelKind("The best 8", size=8, pool=8),
    PanelKind("5 of the best 12", size=5, pool=12),
    PanelKind("8 of all 24", size=8, pool=24),
)


class Sizes(Struct, frozen=True, kw_only=True):
    """How many panels of a kind are drawn, and how many rows for each."""

    panels: int
    known: int
    others: int


class Panel(Struct, frozen=True):
    """Some models in a random order, and the questions of their table."""

    models: Sequence[str]
    known: Sequence[str]
    others: Sequence[str]


def load_recordings(directory: Path) -> Recordings:
    """Read `DATA_FILE` in `directory`."""
    replies: dict[str, dict[str, RecordedReply]] = {}
    right_answers: dict[str, str] = {}
    scores: dict[str, int] = {}
    with gzip.open(directory / DATA_FILE, "rt", encoding="utf-8", newline="") as file:
        for line in csv.DictReader(file):
            question = line["question"]
            model = line["model"]
            stated = line["stated_confidence"]
            reply = RecordedReply(line["answer"], int(stated) if stated else None)
            replies.setdefault(question, {})[model] = reply
            right_answers.setdefault(question, UNSOLVED)
            scores.setdefault(model, 0)
            if line["correct"] == "1":
                right_answers[question] = reply.answer
                scores[model] += 1
    ranking = sorted(scores, key=lambda model: -scores[model])
    return Recordings(replies, right_answers, ranking)


def iter_panels(
    recordings: Recordings, kind: PanelKind, sizes: Sizes, seed: int
) -> Iterator[Panel]:
    """Yield the panels of `kind` that `seed` gives."""
    random = Random(seed)
    questions = sorted(recordings.replies)
    for _ in range(sizes.panels):
        models = random.sample(recordings.ranking[: kind.pool], kind.size)
        drawn = random.sample(questions, sizes.known + sizes.others)
        yield Panel(models, known=drawn[: sizes.known], others=drawn[sizes.known :])
