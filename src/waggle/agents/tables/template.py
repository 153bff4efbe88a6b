"""The question of a table, in which `{{column}}` stands for a row's cell. Pure."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Mapping

from waggle.base.errors import WaggleError

_LABEL_WORDS_MAX = 2
_LABEL_CHARS_MAX = 30
_PLACEHOLDER = re.compile(r"\{\{([^{}]+)\}\}")


def normalize_column(name: str) -> str:
    """Return the form in which two spellings of a column's name are identical."""
    return " ".join(unicodedata.normalize("NFKC", name).split()).casefold()


class RowTemplate:
    """A question with placeholders."""

    def __init__(self, question: str) -> None:
        """Parse `question`. Raise `usage` if it has no placeholder."""
        parts = _PLACEHOLDER.split(question.strip())
        self._texts = parts[::2]
        self._slots = [normalize_column(name) for name in parts[1::2]]
        self.columns = list(dict.fromkeys(self._slots))
        """The normalized names of the columns that it uses."""
        if not self.columns:
            raise WaggleError(
                "usage",
                "the prompt names no column, so every row would get the same question; no model "
                "was asked",
                "In the prompt, write {{COLUMN}} where a row's cell belongs, as in 'Is this spam? "
                "{{text}}'.",
            )

    @property
    def normal_form(self) -> str:
        """The question with the normalized name in each placeholder."""
        return self.fill({name: f"{{{{{name}}}}}" for name in self.columns})

    @property
    def shared_text(self) -> str:
        """What `extract_row_text` leaves out, with an ellipsis where it has a gap."""
        parts = (_drop_last_label(self._start.strip()), self._texts[-1].strip())
        return " … ".join(filter(None, parts))

    def fill(self, cells: Mapping[str, str]) -> str:
        """Return the prompt for a row. A placeholder within one of its `cells` stays text."""
        prompt = self._texts[0]
        for name, text in zip(self._slots, self._texts[1:], strict=True):
            prompt += cells[name] + text
        return prompt

    def extract_row_text(self, prompt: str) -> str:
        """Return `prompt` without the start and the end that all rows share."""
        return prompt.removeprefix(self._start).removesuffix(self._texts[-1]).strip()

    @property
    def _start(self) -> str:
        start = self._texts[0]
        label = start.rpartition("\n")[2]
        if len(self._slots) > 1 and len(label) <= _LABEL_CHARS_MAX:
            return start.removesuffix(label)  # the later cells keep theirs, too
        return start


def _drop_last_label(text: str) -> str:
    """Return `text` without a label such as `Text:` after its last sentence."""
    cut = max(text.rfind(". "), text.rfind("? "), text.rfind("\n")) + 1
    is_label = text.endswith(":") and len(text[cut:].split()) <= _LABEL_WORDS_MAX
    if cut and is_label:
        return text[:cut].rstrip()
    return text
