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
