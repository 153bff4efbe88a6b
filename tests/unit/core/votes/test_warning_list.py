"""The list of warnings leads with missing work, and says each thing once."""

from waggle.core.votes.verdicts import Verdict
from waggle.core.votes.warning_list import OMISSION_START, STRAY_FILES_START, list_warnings


def test_every_source_of_warnings_is_listed_once():
    verdict = Verdict(kind="verified", stray_files=("a.bak",), caveats=("A test never ran.",))
    flags = [f"{STRAY_FILES_START}: a.bak.", "One\nline.", f"{OMISSION_START}lib/a.js."]
    paths = [f"file-{number}" for number in range(30)]
    omission, merged, flag, strays, caveat = list_warnings(verdict, flags, paths)
    assert omission == flags[2]
    assert ", ".join(paths) in merged
    assert flag.startswith("One")
    assert "\n" not in flag
    assert (strays, caveat) == ("stray files: a.bak", "caveat: A test never ran.")


def test_changed_expectations_that_no_person_has_to_approve_are_a_warning():
    waiting = Verdict(kind="needs_review", changed_expectations=("test_tax",))
    approved = Verdict(kind="needs_review", changed_expectations=("test_tax",), approved_by="bot")
    assert list_warnings(waiting) == []
    assert list_warnings(approved)[0].endswith("existing tests expect, or drops them: test_tax")
