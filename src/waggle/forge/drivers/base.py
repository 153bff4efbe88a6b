"""What all drivers have in common."""

from __future__ import annotations

from typing import ClassVar

from waggle.forge.errors import ForgeError
from waggle.forge.http import HttpClient
from waggle.forge.traits import ForgeTraits


def list_optional[T](client: HttpClient, path: str, item_type: type[T]) -> list[T]:
    """Return a list that only adds detail. It is empty if the server or the token lacks it."""
    try:
        return client.get_pages(path, item_type)
    except ForgeError as error:
        if error.failure in {"not_found", "missing_scope"}:
            return []
        raise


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
