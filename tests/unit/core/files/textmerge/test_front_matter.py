"""In merged front matter, each key has one value, the latest."""

from __future__ import annotations

from collections.abc import Mapping

from hypothesis import example, given
from hypothesis import strategies as st

from waggle.core.files.textmerge.base_version import FileVersion, Reading, infer_change
from waggle.core.files.textmerge.merge import merge_text

VALUES = (
    " red",
    " 'it: hums'",
    " long words\n  that go on: here",
    " |\n  one\n\n  two: 2",
    "\n  - a\n  - b",
    "\n- a\n- name: b\n  age: 2",
    "",
)
PLAIN = st.dictionaries(st.sampled_from("abcd"), st.sampled_from(VALUES))
INSIDE = st.dictionaries(st.sampled_from("xyz"), st.sampled_from((" 1", " 2", "\n    - 1")))
Front = tuple[Mapping[str, str], Mapping[str, str]]
"""The values of the top-level keys, and of the keys under `metadata`."""
FRONT = st.tuples(PLAIN, INSIDE)


def render_document(front: Front) -> str:
    plain, inside = front
    lines = [*(f"{key}:{value}" for key, value in plain.items()), "metadata:"]
    lines += [f"  {key}:{value}" for key, value in inside.items()]
    return "\n".join(("---", *lines, "---", "", "The hive hums.", ""))


def compute_latest_values(
    base: Mapping[str, str], ours: Mapping[str, str], theirs: Mapping[str, str]
) -> dict[str, str]:
    """Return each key's latest value. A change wins over a deletion."""
    values = {}
    for key in "abcdxyz":
        base_value, our_value, their_value = base.get(key), ours.get(key), theirs.get(key)
        value = (
            our_value
            if their_value == base_value or (their_value is None and our_value != base_value)
            else their_value
        )
        if value is not None:
            values[key] = value
    return values


@example(({}, {"x": " 1"}), ({"a": " red"}, {"x": " 1"}), ({}, {"x": " 1", "y": " 2"}))
@given(FRONT, FRONT, FRONT)
def test_each_key_has_its_latest_value_once(base: Front, ours: Front, theirs: Front) -> None:
    merged = merge_text(render_document(base), render_document(ours), render_document(theirs)) or ""
    plain, inside = (
        compute_latest_values(base_value, our_value, their_value)
        for base_value, our_value, their_value in zip(base, ours, theirs, strict=True)
    )
    front, _, within = merged.partition("metadata:\n")
    within, _, after = within.partition("---\n")
    # Keys may be in either side's order, including new ones, but each is under its own parent.
    blocks = front.removeprefix("---\n") + within[len(_match_block(within, inside)) :]
    assert sorted(blocks) == sorted("".join(f"{key}:{value}\n" for key, value in plain.items()))
    assert after == "\nThe hive hums.\n"


def _match_block(within: str, inside: Mapping[str, str]) -> str:
    """Return the prefix of a text that consists of these keys, in any order."""
    remaining, matched = dict(inside), ""
    while remaining:
        key = next(
            key
            for key in remaining
            if within[len(matched) :].startswith(f"  {key}:{remaining[key]}\n")
        )
        matched += f"  {key}:{remaining.pop(key)}\n"
    return matched


def test_memory_file_changed_concurrently_on_two_devices() -> None:
    """Claude Code records the time and the session with each write."""
    base = (
        "---\nname: hive\ndescription: where it stands\nmetadata:\n  type: project\n"
        "  session: aaa\n  modified: 2026-01-01\n---\n\nThe hive stands in the south.\n"
    )
    ours = base.replace("aaa", "bbb").replace("01-01", "01-02") + "It has two entrances.\n"
    theirs = base.replace("aaa", "ccc").replace("01-01", "01-03").replace("stands\n", "is\n")
    merged = merge_text(base, ours, theirs)
    assert merged == theirs + "It has two entrances.\n"


def test_file_that_existed_on_both_devices_before_sharing() -> None:
    ours, theirs = "---\nname: a\nage: 1\n---\n\nOne.\n", "---\nname: b\n---\n\nTwo.\n"
    assert merge_text(None, ours, theirs) == "---\nname: b\nage: 1\n---\n\nOne.\nTwo.\n"


def test_stale_copy_does_not_restore_an_old_value() -> None:
    """If values were ignored when comparing texts, the newer text would be taken as the base."""
    old = "---\nstate: red\n---\n\n- a\n"
    history = [FileVersion(0, old), FileVersion(1, old.replace("red", "green"))]
    assert infer_change(history, Reading(2, f"{old}- b\n")).base == old
