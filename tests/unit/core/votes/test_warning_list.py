"""The list of warnings leads with missing work, and says each thing once."""

from waggle.core.votes.doubts import (
    OMISSION_START,
    describe_doubt,
    list_omission_doubts,
    make_doubt,
)
from waggle.core.votes.verdicts import Verdict, add_doubts
from waggle.core.votes.warning_list import STRAY_FILES_START, list_warnings


def test_every_source_of_warnings_is_listed_once():
    verdict = Verdict(kind="verified", stray_files=("a.bak",), caveats=("A test never ran.",))
    flags = [f"{STRAY_FILES_START}: a.bak.", "One\nline.", f"{OMISSION_START}lib/a.js."]
    verdict = add_doubts(verdict, list_omission_doubts(flags))
    merge = make_doubt("unreviewed_merge", ["NOTES.md"])
    omission, merged, flag, strays, caveat = list_warnings(verdict, flags, [merge])
    assert omission == flags[2]
    assert merged == describe_doubt(merge)
    assert flag.startswith("One")
    assert "\n" not in flag
    assert (strays, caveat) == ("stray files: a.bak", "caveat: A test never ran.")


def test_changed_expectations_that_no_person_has_to_approve_are_a_warning():
    waiting = Verdict(kind="needs_review", changed_expectations=("test_tax",))
    approved = Verdict(kind="needs_review", changed_expectations=("test_tax",), approved_by="bot")
    assert list_warnings(waiting) == []
    assert list_warnings(approved)[0].endswith("existing tests expect, or drops them: test_tax")
