"""The models, and the ways of deciding a step that are compared."""

from __future__ import annotations

from enum import Enum

from msgspec import Struct

SYSTEM = "Reply with the number only."
EXPLAINING_SYSTEM = "Reason briefly, and then give the number."
REPLY_TOKENS_MAX = 16
EXPLAINED_TOKENS_MAX = 96
TEMPERATURE = 0.7
ATTEMPTS = 8
"""What `decide` allows for a lead of 2, and what the check gets too."""


class Model(Struct, frozen=True):
    """A model, by its names in Ollama and on Hugging Face."""

    name: str
    repository: str
    million_parameters: int


SMALL = Model("smollm2-360m", "HuggingFaceTB/SmolLM2-360M-Instruct", 362)
LARGE = Model("smollm2-1.7b", "HuggingFaceTB/SmolLM2-1.7B-Instruct", 1711)
MODELS = (SMALL, LARGE)


class PromptForm(Enum):
    """What the model sees beside the question."""

    TYPED = "typed"
    """The schema that `type=int` adds."""
    LINKED = "linked"
    """Also the earlier answer that `after=` adds."""
    BARE = "bare"
    """Nothing: a function sends only the question, and asks for no schema."""
    EXPLAINED = "explained"
    """The schema, and the request for reasoning that `explain=True` adds."""
    UNQUOTED = "unquoted"
    """Only the schema, although the step depends on the one before."""


class Sampler(Struct, frozen=True):
    """One agent of an arm."""

    model: Model
    temperature: float


class Arm(Struct, frozen=True):
    """One way of deciding a step. Its samplers take turns."""

    title: str
    samplers: tuple[Sampler, ...]
    lead: int = 1
    has_check: bool = False
    form: PromptForm = PromptForm.TYPED


GREEDY = Sampler(SMALL, 0)
SAMPLED = Sampler(SMALL, TEMPERATURE)
ARMS = {
    "greedy": Arm("Greedy", (GREEDY,)),
    "sample": Arm("One sample", (SAMPLED,)),
    "lead": Arm("Lead 2", (SAMPLED,), lead=2),
    # A second greedy answer would repeat the one that has failed.
    "check": Arm("Check", (GREEDY, *[SAMPLED] * (ATTEMPTS - 1)), has_check=True),
    "large": Arm("1.7B, greedy", (Sampler(LARGE, 0),)),
    "mix": Arm("360M and 1.7B, lead 2", (SAMPLED, Sampler(LARGE, TEMPERATURE)), lead=2),
    "after": Arm("Greedy with `after=`", (GREEDY,), form=PromptForm.LINKED),
    "bare": Arm("Greedy, bare question", (GREEDY,), form=PromptForm.BARE),
    "unquoted": Arm("Greedy with `quote_after=False`", (GREEDY,), form=PromptForm.UNQUOTED),
    "explain": Arm("Greedy with `--explain`", (GREEDY,), form=PromptForm.EXPLAINED),
}


def get_served_name(model: Model, form: PromptForm) -> str:
    """Return Ollama's name for `model` with the examples in `form`."""
    return f"{model.name}-{form.value}"
