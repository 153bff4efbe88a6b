"""Book a hotel, a flight and a car, and cancel the earlier bookings if a later one fails.

If it is interrupted, run it again with the same name. Nothing is booked or canceled twice.

    python service.py 8080 &
    python trip.py trip-7 http://127.0.0.1:8080
"""

from __future__ import annotations

import json
import sys
import urllib.error
import urllib.request
from functools import partial

import waggle

DAY_S = 24 * 3600
"""How long the service remembers an idempotency key."""


def send_request(url: str, key: str, booking: str | None = None) -> str:
    """Send a request with its idempotency key and return the booking number."""
    request = urllib.request.Request(url, (booking or "").encode(), {"Idempotency-Key": key})
    try:
        with urllib.request.urlopen(request, timeout=60) as response:
            return str(json.load(response)["booking"])
    except urllib.error.HTTPError as error:
        if error.code == 409:  # nothing was booked; after other errors that is unknown
            raise waggle.NothingHappenedError(error.read().decode()) from error
        raise


def main(name: str, service: str) -> None:
    """Book all three."""
    with waggle.open() as space, space.saga(name) as trip:
        for item in ("hotel", "flight", "car"):
            booking = trip.step(
                item,
                partial(send_request, f"{service}/{item}", f"{name}/{item}"),
                undo=partial(send_request, f"{service}/{item}/cancel", f"{name}/{item}/undo"),
                idempotent_s=DAY_S,
            )
            print(f"booked: {booking}")


if __name__ == "__main__":
    try:
        main(*sys.argv[1:])
    except waggle.NothingHappenedError as refusal:
        sys.exit(f"a booking was refused: {refusal}")
    except waggle.WaggleError as error:
        sys.exit(str(error))
