"""A number of tokens, divided into the kinds that have different prices."""

from __future__ import annotations

from msgspec import Struct


class TokenCounts(Struct, frozen=True):
    """The tokens of one request or of several."""

    input: int = 0
    """All input, including what was read from a cache or written to one."""
    output: int = 0
    """All output, including the model's thinking."""
    cache_read: int = 0
    cache_write: int = 0

    @property
    def total(self) -> int:
        return self.input + self.output

    def __add__(self, other: TokenCounts) -> TokenCounts:
        return self._combine(other, 1)

    def __sub__(self, other: TokenCounts) -> TokenCounts:
        return self._combine(other, -1)

    def _combine(self, other: TokenCounts, sign: int) -> TokenCounts:
        return TokenCounts(
            input=self.input + sign * other.input,
            output=self.output + sign * other.output,
            cache_read=self.cache_read + sign * other.cache_read,
            cache_write=self.cache_write + sign * other.cache_write,
        )
