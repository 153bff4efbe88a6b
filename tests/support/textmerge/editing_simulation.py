"""A simulated hour in which six writers on three devices edit one MEMORY.md.

Each sentence has a marker such as `[k12.1]`, with its number and its edit count. The markers show
afterwards which sentences were lost, duplicated or torn, without inspecting any save.
"""

from __future__ import annotations

import re
import textwrap
from collections import Counter, defaultdict
from collections.abc import Sequence
from random import Random

from msgspec import Struct, structs

from waggle.core.files.textmerge.base_version import (
    Reading,
    infer_changes_and_extend_history,
)
from waggle.core.files.textmerge.merge import Text, merge_text
from waggle.core.files.textmerge.versions import FileVersion

MARK = re.compile(r"\[k(\d+)\.(\d+)\]")
_VOCABULARY_TEXT = (
    "pear plum fig lime salt river stone cloud north south early late green amber quick slow server"
    " token cache build test deploy retry queue branch commit label owner sprint budget invoice"
    " window folder remote device person letter bridge harbour candle winter summer copper velvet"
)
VOCABULARY = _VOCABULARY_TEXT.split()
SECTIONS = ("Facts", "Rules", "People", "Steps", "Story")
LISTS = SECTIONS[:-1]
SAVE_DELAY_S, WRITE_BACK_DELAY_S = 1.0, 2.0


class Device:
    """One device's copy of the file, and the saves that it has."""

    def __init__(self, name: str, *, merges: bool) -> None:
        self.name, self.merges = name, merges
        self.file: Text = None
        self.was_read = False
        """Whether the file has been read since it was last written."""
        self.saves: dict[tuple[float, str], tuple[Text, Text]] = {}
        self._history = [FileVersion(0, None)]
        self._pending: list[Reading] = []
        self._last_write = 0.0
        self._merge_cache: list[tuple[tuple[float, str], Text]] = []

    def write(self, now: float, text: Text) -> None:
        """Write the file as a user would."""
        self._pending.append(Reading(now, text, self.was_read))
        self.file, self._last_write, self.was_read = text, now, False

    def receive_saves(self, saves: dict[tuple[float, str], tuple[Text, Text]]) -> None:
        """Add another device's saves."""
        new = saves.keys() - self.saves.keys()
        self.saves.update((key, saves[key]) for key in new)
        while new and self._merge_cache and self._merge_cache[-1][0] > min(new):
            self._merge_cache.pop()

    def compute_merged_text(self) -> Text:
        """Return the text that results from all saves."""
        text = self._merge_cache[-1][1] if self._merge_cache else None
        for key in sorted(self.saves)[len(self._merge_cache) :]:
            base, saved = self.saves[key]
            text = merge_text(base, text, saved) if self.merges else saved
            self._merge_cache.append((key, text))
        return text

    def tick(self, now: float) -> None:
        """Save settled changes, and write incoming changes back."""
        if self._pending and now - self._last_write >= SAVE_DELAY_S:
            changes, self._pending = (
                [*infer_changes_and_extend_history(self._history, self._pending)],
                [],
            )
            for change in changes:
                if change.should_publish or not self.merges:
                    stamp = max([now, *(at + 1e-6 for at, _ in self.saves)])
                    self.receive_saves({(stamp, self.name): (change.base, change.text)})
        if (
            not self._pending
            and now - self._last_write >= WRITE_BACK_DELAY_S
            and self.compute_merged_text() != self.file
        ):
            if self.was_read:
                self._history[-1] = structs.replace(self._history[-1], was_seen=True)
            self.file, self.was_read = self.compute_merged_text(), False
            self._history.append(FileVersion(now, self.file, was_seen=False))


class World:
    """Everything that was written, and what should remain at the end."""

    def __init__(self, random: Random) -> None:
        self.random, self.count = random, 0
        self.sentences: dict[tuple[int, int], str] = {}
        self.latest: dict[int, set[int]] = defaultdict(set)
        """For each sentence, the edits that nothing superseded. Empty if it was deleted."""

    def _generate_text(self) -> str:
        return " ".join(self.random.choices(VOCABULARY, k=self.random.randint(6, 10)))

    def create_sentence(self) -> str:
        """Return a new sentence."""
        self.count += 1
        return self._record_sentence(self.count, 1, self._generate_text())

    def _record_sentence(self, number: int, edit: int, text: str) -> str:
        self.latest[number].add(edit)
        self.sentences[number, edit] = f"{text} [k{number}.{edit}]."
        return self.sentences[number, edit]

    def edit(self, sentence: str) -> str:
        """Return the sentence with one word replaced."""
        number, edit = map(int, next(MARK.finditer(sentence)).groups())
        newest = max(edit_number for other, edit_number in self.sentences if other == number)
        tokens = MARK.sub("", sentence).rstrip(" .").split()
        tokens[self.random.randrange(len(tokens))] = f"{self.random.choice(VOCABULARY)}!"
        self.latest[number].discard(edit)
        return self._record_sentence(number, newest + 1, " ".join(tokens))

    def delete(self, text: str) -> None:
        """Record that a writer deletes these sentences on purpose."""
        for number, edit in MARK.findall(text):
            self.latest[int(number)].discard(int(edit))

    def create_initial_text(self) -> str:
        """Return the text that all devices start with."""
        parts = {name: [f"- {self.create_sentence()}" for _ in range(6)] for name in LISTS}
        parts["Steps"] = [f"{n}. {line[2:]}" for n, line in enumerate(parts["Steps"], 1)]
        parts["Story"] = _wrap_paragraphs(
            [[self.create_sentence() for _ in range(4)] for _ in range(3)], 72
        )
        return _render_sections(parts)

    def generate_writes(self, text: str) -> tuple[str, ...]:
        """Return what a writer writes after reading `text`: one text, or two in a second."""
        parts = _parse_sections(text)
        kind = self.random.choices(tuple(ACTION_WEIGHTS), tuple(ACTION_WEIGHTS.values()))[0]
        lines = parts[self.random.choice(LISTS)]
        marked = [index for index, line in enumerate(lines) if MARK.search(line)]
        if kind == "again":
            return (text,)
        if kind == "append":  # line by line, as a shell does
            first_append = f"{text}- {self.create_sentence()}\n"
            return first_append, f"{first_append}- {self.create_sentence()}\n"
        if kind == "status":
            old, new = self.random.sample(("green", "red"), 2)
            return (text.replace(f"Status: {old}", f"Status: {new}"),)
        if kind == "add" or not marked:
            lines.insert(self.random.randint(0, len(lines)), f"- {self.create_sentence()}")
        elif kind in {"edit", "delete"}:
            index = self.random.choice(marked)
            lead, _, rest = lines[index].partition(" ")
            if kind == "edit":
                lines[index] = f"{lead} {self.edit(rest)}"
            else:
                self.delete(lines.pop(index))
        else:
            self._edit_paragraphs(kind, parts)
        steps = [line.partition(" ")[2] for line in parts["Steps"]]
        parts["Steps"] = [f"{n}. {line}" for n, line in enumerate(steps, 1)]
        return (_render_sections(parts),)

    def _edit_paragraphs(self, kind: str, parts: dict[str, list[str]]) -> None:
        """Change the paragraphs and rewrap them."""
        story = [
            [
                sentence
                for sentence in re.split(r"(?<=\.) ", " ".join(part.split()))
                if MARK.search(sentence)
            ]
            for part in "\n".join(parts["Story"]).split("\n\n")
        ]
        if kind == "paragraph":
            story.append([self.create_sentence() for _ in range(4)])
        elif kind == "sentence" and (non_empty := [part for part in story if part]):
            part = self.random.choice(non_empty)
            index = self.random.randrange(len(part))
            part[index] = self.edit(part[index])
        parts["Story"] = _wrap_paragraphs(
            story, self.random.choice((60, 80, 100)) if kind == "format" else 72
        )


ACTION_WEIGHTS = {
    "add": 34, "edit": 22, "delete": 10, "append": 8, "sentence": 6, "paragraph": 2, "format": 1,
    "status": 6, "again": 5,
}  # fmt: skip


def _wrap_paragraphs(story: Sequence[Sequence[str]], width: int) -> list[str]:
    wrapped = (
        textwrap.fill(" ".join(part), width, break_on_hyphens=False, break_long_words=False)
        for part in story
        if part
    )
    return "\n\n".join(wrapped).split("\n")


def _parse_sections(text: str) -> dict[str, list[str]]:
    """Return the lines of each section. Lines appended by a shell go to the Facts section."""
    parts = {name: list[str]() for name in SECTIONS}
    current = parts["Facts"]
    for line in text.split("\n"):
        if line.startswith("## "):
            current = parts.setdefault(line[3:], [])
        elif line.startswith("Status"):
            continue
        elif line.startswith("- ") and current is parts["Story"]:
            parts["Facts"].append(line)
        elif line.strip() or current is parts["Story"]:
            current.append(line)
    story = "\n".join(parts["Story"]).strip("\n")
    parts["Story"] = re.sub(r"\n{3,}", "\n\n", story).split("\n")
    parts["Status"] = re.findall(r"^Status: \w+", text, re.MULTILINE)
    return parts


def _render_sections(parts: dict[str, list[str]]) -> str:
    sections = ["\n".join((f"## {name}", "", *parts[name])) for name in SECTIONS]
    return "\n\n".join((*sections, *parts.get("Status", ["Status: green"]))) + "\n"


class Outcome(Struct, frozen=True):
    """The fate of all sentences."""

    written: int
    lost: int
    doubled: int
    torn: int
    equal: bool
    """Whether all devices have the same text."""
    text: str


def simulate_hour(
    seed: int, *, merges: bool = True, seconds: int = 3600, stale: float = 0.3
) -> Outcome:
    """Simulate an hour, during half of which the third device is offline.

    `stale` is the probability that a writer edits a copy that it read minutes ago.
    """
    random = Random(seed)
    world = World(random)
    devices = [Device(name, merges=merges) for name in "ABC"]
    devices[0].write(0, world.create_initial_text())
    _run_until_settled(devices, 0)
    due = [random.uniform(5, 60) for _ in range(6)]
    copies = [devices[0].file or ""] * 6
    for device in devices:
        device.was_read = True
    todo: list[tuple[float, Device, str]] = []
    for now in (half / 2 for half in range(20, 2 * seconds)):
        for n in range(6):
            if now >= due[n]:  # read, wait, write
                device = devices[n % 3]
                if random.random() >= stale:
                    copies[n], device.was_read = device.file or "", True
                at = now + random.uniform(1, 20)
                due[n] = at + random.uniform(20, 90)
                texts = world.generate_writes(copies[n])
                todo += [(at + 0.5 * m, device, text) for m, text in enumerate(texts)]
                copies[n] = texts[-1]
        for write in [write for write in todo if now >= write[0]]:
            write[1].write(now, write[2])
            todo.remove(write)
        for device in devices:
            device.tick(now)
        if now % 5 == 0:
            _sync_devices(devices[: 2 if seconds / 6 < now < seconds * 2 / 3 else 3])
    for _, device, text in todo:
        device.write(seconds, text)
        device.tick(seconds + 1)
    _run_until_settled(devices, seconds + 2)
    return _compute_outcome(world, devices)


def _sync_devices(devices: Sequence[Device]) -> None:
    for device in devices:
        for other in devices:
            other.receive_saves(device.saves)


def _run_until_settled(devices: Sequence[Device], now: float) -> None:
    for step in range(3):
        for device in devices:
            device.tick(now + 5 * step + 2)
        _sync_devices(devices)


def _compute_outcome(world: World, devices: Sequence[Device]) -> Outcome:
    text = devices[0].file or ""
    occurrences = Counter((int(number), int(edit)) for number, edit in MARK.findall(text))
    numbers, flat = {number for number, _ in occurrences}, " ".join(text.split())
    return Outcome(
        written=len(world.latest),
        lost=sum(bool(edits) and number not in numbers for number, edits in world.latest.items()),
        doubled=sum(count - 1 for count in occurrences.values()),
        torn=sum(world.sentences[key] not in flat for key in occurrences),
        equal=len({device.file for device in devices}) == 1,
        text=text,
    )
