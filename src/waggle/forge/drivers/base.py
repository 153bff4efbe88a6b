"""What all drivers have in common."""

from __future__ import annotations

from typing import ClassVar

from waggle.forge.http import HttpClient
from waggle.forge.traits import ForgeTraits


class HttpDriver:
    """The base class of a driver. A subclass sets `traits` and implements `ForgeDriver`."""

    traits: ClassVar[ForgeTraits]

    def __init__(self, client: HttpClient) -> None:
        self._client = client
        self.location = client.location

    def close(self) -> None:
        self._client.close()

    def redact_token(self, text: str) -> str:
        return self._client.redact_token(text)
