# ruff: noqa: D101, PT009 - plain tests, without pytest
"""The quick tests: `python -m unittest`. They start far sooner than the full suite in tests/."""

import unittest

from ferry import crossings, fares, intervals, notices, stores


class Crossings(unittest.TestCase):
    def test_next_departure(self) -> None:
        self.assertEqual(crossings.next_departure([540, 600], 541), 600)

    def test_seats(self) -> None:
        self.assertEqual(crossings.seats([("9:00", 2)], 12), {"9:00": 10})


class Fares(unittest.TestCase):
    def test_discount(self) -> None:
        self.assertEqual(fares.discount(1000, 20), 800)

    def test_fare(self) -> None:
        self.assertEqual(fares.fare(1000, 16, 10), 900)

    def test_group(self) -> None:
        self.assertEqual(fares.group(1000, [40] * 10), 8000)

    def test_split(self) -> None:
        self.assertEqual(fares.split(100, 3), [34, 33, 33])


class Intervals(unittest.TestCase):
    def test_overlaps(self) -> None:
        self.assertFalse(intervals.overlaps((600, 660), (540, 600)))


class Notices(unittest.TestCase):
    def test_centre(self) -> None:
        self.assertEqual(notices.centre("pier", 8), "  pier  ")

    def test_shorten(self) -> None:
        self.assertEqual(notices.shorten("storm warning", 11), "storm wa...")


class Stores(unittest.TestCase):
    def test_portions(self) -> None:
        self.assertEqual(stores.portions({}, {}), 0)
