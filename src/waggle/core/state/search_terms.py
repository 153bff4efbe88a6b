"""Splits text and questions into the words that a search compares, also where there are no spaces.

FTS5's tokenizer takes a run of letters for one word, which in Chinese is a whole clause, and its
trigram tokenizer cannot find words of one or two characters. Each character of such a script is
therefore indexed as a word, and a query looks for its characters as a phrase.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterator

_HAN = "\u3005-\u3007\u3400-\u9fff\uf900-\ufaff\U00020000-\U0003ffff"
_HIRAGANA = "\u3041-\u309f"
_KATAKANA = "\u30a1-\u30ff\uff66-\uff9f"
_HANGUL = "\uac00-\ud7a3"
_SOUTH_ASIAN_RANGES = ((0x0E00, 0x109F), (0x1780, 0x17FF))
"""Thai, Lao, Tibetan and Myanmar; Khmer."""
_SOUTH_ASIAN = "".join(f"{chr(first)}-{chr(last)}" for first, last in _SOUTH_ASIAN_RANGES)
UNSPACED_CLASS = f"[{_HAN}{_HIRAGANA}{_KATAKANA}{_HANGUL}{_SOUTH_ASIAN}]"
"""Matches a character of a script that joins words, in a regular expression or in GLOB."""
_FRAGMENT_CHARS_BY_SCRIPT = {_HAN: 2, _HANGUL: 2, _HIRAGANA: 3, _KATAKANA: 3, _SOUTH_ASIAN: 3}
"""Without a dictionary, overlapping fragments of about a short word's length stand in for words."""
KEYWORDS_MAX = 64
PREFIX_CHARS_MIN = 3
"""A shorter keyword must match a whole word, because it begins too many."""
_ENGLISH_STOP_WORDS = """
a about an and any are as at be been but by can could did do does for from had has have how i if in
is it its me my no not of on or our s should so t that the their there these they this to us was we
were what when where which who whom whose why will with would you your
"""
_CHINESE_STOP_WORDS = "为什么|為什麼|什么|什麼|怎么|怎麼|哪里|哪裡|多少|[的是在了吗嗎呢哪谁誰]"
_ENGLISH_ENDING = r"(?<=[a-z]{4})(ing|ed|es|s)\Z"


def separate_characters(text: str) -> str:
    """Return `text` with each character of a script that joins words as a word of its own."""
    if text.isascii():
        return text
    return " ".join(re.split(f"({UNSPACED_CLASS})", unicodedata.normalize("NFKC", text)))


def list_word_marks() -> str:
    """Return the vowel and tone marks that tell words apart, but that FTS5 drops by default."""
    codes = (code for first, last in _SOUTH_ASIAN_RANGES for code in range(first, last + 1))
    return "".join(char for char in map(chr, codes) if unicodedata.category(char).startswith("M"))


def extract_keywords(question: str) -> list[str]:
    """Return the parts of `question` that make a text a partial match if it has any of them."""
    keywords: list[str] = []
    text = unicodedata.normalize("NFKC", question).replace("\0", " ")
    for word in text.lower().split():
        for part in _split_at_punctuation(word):
            keywords += _iter_unspaced_keywords(part)
            for spaced in re.split(UNSPACED_CLASS, part):
                if any(map(str.isalnum, spaced)) and spaced not in _ENGLISH_STOP_WORDS.split():
                    keywords.append(re.sub(_ENGLISH_ENDING, "", spaced))
    return list(dict.fromkeys(keywords))[:KEYWORDS_MAX]


def _split_at_punctuation(word: str) -> list[str]:
    # The pieces of an address or a version, such as 10.0.0.7, mean nothing apart.
    if word.isascii() and any(map(str.isdigit, word)):
        return [word]
    for char in set(word):
        if unicodedata.category(char)[0] not in "LMN":
            word = word.replace(char, " ")
    return word.split()


def _iter_unspaced_keywords(text: str) -> Iterator[str]:
    if text.isascii():
        return
    if len(text) > _FRAGMENT_CHARS_BY_SCRIPT[_HAN]:  # a shorter text is a word, and not a question
        text = re.sub(_CHINESE_STOP_WORDS, " ", text)
    for script, size in _FRAGMENT_CHARS_BY_SCRIPT.items():
        for run in re.findall(f"[{script}]+", text):
            is_particle = script == _HIRAGANA and len(run) < size and run != text
            if not is_particle:
                yield from (run[start : start + size] for start in range(len(run) - size + 1))
                if len(run) < size:
                    yield run
