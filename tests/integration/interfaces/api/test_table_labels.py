"""A person's labels survive edits of the output and changes of the prompt."""

import csv
import json
import os
import random
import re
import shutil
import subprocess
import time

import pytest
from tests.conftest import git
from tests.support.tables import (
    REWORDED,
    TEAMS,
    Labeller,
    build_rows,
    edit_output,
    list_statuses,
    read_labels,
)

import waggle
from waggle.core.votes import rulings

# Warnings are how a run tells a program about copies and offers, which its result has too.
pytestmark = pytest.mark.filterwarnings("ignore::UserWarning")


@pytest.fixture
def labeller(space, top):
    return Labeller(space, top)


def test_an_edited_output_is_kept_once_and_only_its_edits_become_labels(labeller, top):
    labeller.run()
    labeller.edit(r0="Support", r1="legal", r2="", r3="sales")
    edited = labeller.out.read_bytes()
    for _ in range(2):
        labeller.out.write_bytes(edited)
        table = labeller.run()
    assert (table.kept_copies, table.labels_offered) == (("out.kept-1.csv",), "out.kept-1.csv")
    assert ((top / "out.kept-1.csv").read_bytes(), read_labels(table)) == (edited, {})
    table = labeller.run(labels_from=table.labels_offered)
    assert read_labels(table) == {0: "support", 3: "sales"}
    assert [item.row for item in table.labels_taken] == [1, 4]
    assert ["schema" in text for text in table.labels_not_taken] == [True, False]
    assert (table.kept_copies, len(labeller.panel.asked)) == ((), 8)


def test_a_file_that_is_saved_during_the_run_is_kept(labeller, top):
    labeller.run()
    labeller.panel.reply = lambda *_: labeller.edit(r0="support") or "billing"
    assert labeller.run(build_rows(5)).labels_offered == "out.kept-1.csv"
    (top / "notes.csv").write_text("mine")
    assert (top / labeller.run(out="notes.csv").kept_copies[0]).read_text() == "mine"


def test_an_unreadable_copy_is_reported_without_saying_that_nothing_was_asked(labeller, top):
    (top / "a;b.csv").write_text("mine\n")
    with pytest.warns(UserWarning, match=r"a;b.kept-1.csv has no column 'answer_status'\. If"):
        labeller.run(out="a;b.csv")


def test_the_stored_reason_of_a_label_keeps_its_bytes(labeller, top):
    """A later run reads the label's file back from the reason."""
    labeller.run()
    labeller.edit(r0="support")
    table = labeller.run(labels_from="out.csv")
    with waggle.open(top, table.name) as opened, opened.stored() as local:
        [ruling] = rulings.list_for_task(local.refresh_view(), table.rows[0].task)
    assert re.fullmatch(r"a label from out\.csv \([0-9a-f]{8}\)", ruling.reason)


def test_labels_follow_a_reworded_prompt_only_when_asked_and_cost_nothing(labeller, space):
    first = labeller.run()
    space.approve(first.rows[1].task, text="support")  # the output does not have it yet
    labeller.run(prompt="A draft: {{text}}")
    table = labeller.run(prompt=REWORDED, budget=0)
    assert (read_labels(table), table.labels_offered) == ({}, first.name)
    labeller.panel.asked.clear()
    table = labeller.run(prompt=REWORDED, labels_from=first.name)
    assert read_labels(table) == {1: "support"}
    assert {row for _, row in labeller.panel.asked} == {0, 2, 3}
    space.reject(table.rows[1].task, reason="unsure")
    table = labeller.run(prompt=REWORDED, labels_from=first.name)
    assert (table.rows[1].status, table.rows[1].samples) == ("decided", 2)


def test_an_edited_output_brings_the_later_approvals_of_its_table(labeller, space):
    first = labeller.run()
    space.approve(first.rows[0].task, text="sales")
    labeller.run()
    labeller.edit(r2="legal")
    space.approve(first.rows[0].task, text="support")
    schema = {"enum": [*TEAMS["enum"], "legal"]}
    table = labeller.run(schema=schema, labels_from=labeller.run(schema=schema).labels_offered)
    assert read_labels(table) == {0: "support", 2: "legal"}


@pytest.mark.parametrize("seed", range(3))
def test_no_old_file_undoes_a_later_decision_and_no_agents_answer_is_a_label(labeller, top, seed):
    chance = random.Random(seed)
    table = labeller.run()
    wanted = {}
    given = {row: {"billing"} for row in range(4)}
    files = []
    for step in range(8):
        row = chance.randrange(4)
        unused = sorted(set(TEAMS["enum"]) - given[row])
        if unused and chance.random() < 0.5:
            wanted[row] = chance.choice(unused)
            labeller.edit(**{f"r{row}": wanted[row]})
            files.append(shutil.copy2(labeller.out, top / f"{step}.csv"))
            labeller.run(labels_from=files[-1])
        else:
            wanted[row] = chance.choice(TEAMS["enum"])
            labeller.space.approve(table.rows[row].task, text=wanted[row])
            files.append(shutil.copy(labeller.out, top / f"{step}.csv"))
        given[row].add(wanted[row])
        old_file = chance.choice(files)
        os.utime(old_file)  # as when it is opened and saved again
        assert read_labels(labeller.run(labels_from=old_file)) == wanted


def test_an_output_of_a_deleted_table_gives_only_its_approved_rows(labeller, space):
    first = labeller.run()
    edit_output(labeller.out, {0: {"answer_status": "approved"}, 1: {"answer": "sales"}})
    space.clean(table=first.name, yes=True)
    table = labeller.run(labels_from="out.csv")
    assert (read_labels(table), len(table.labels_not_taken)) == ({0: "billing"}, 3)


def test_a_copy_is_offered_until_its_labels_are_taken_also_after_another_file(labeller):
    labeller.run()
    labeller.edit(r0="support")
    with pytest.warns(
        UserWarning, match="not use 1 label from .* Python input has no matching rows"
    ):
        assert labeller.run(build_rows(6)[4:]).labels_offered == ""
    assert labeller.run().labels_offered == "out.kept-1.csv"
    labeller.edit(r1="sales")
    table = labeller.run(labels_from="out.csv")
    assert table.labels_offered == "out.kept-1.csv"
    table = labeller.run(labels_from=table.labels_offered)
    assert (read_labels(table), table.labels_offered) == ({0: "support", 1: "sales"}, "")


def test_the_corrections_in_an_input_that_is_an_output_are_offered(labeller):
    labeller.run()
    labeller.edit(r0="support")
    assert labeller.run("out.csv", out="again.csv").labels_offered == "out.csv"


def test_a_known_answer_in_an_earlier_versions_output_is_no_label(labeller, top):
    table = labeller.run(build_rows(4, r0="support"), known="team")
    [record] = top.glob(f".git/waggle/tables/{table.name}*/**/written.json")
    record.unlink()
    assert read_labels(labeller.run(labels_from="out.csv")) == {}


def test_a_tie_that_an_earlier_version_has_broken_otherwise_is_no_label(labeller, top):
    table = labeller.run(names="ba")
    (top / "old.csv").write_bytes(labeller.out.read_bytes())
    for name in ("written.json", "places.json"):  # that version kept neither
        [record] = top.glob(f".git/waggle/tables/{table.name}*/**/{name}")
        record.unlink()
    assert labeller.run(names="ab").rows[3].value != table.rows[3].value
    assert read_labels(labeller.run(labels_from="old.csv")) == {}
    labeller.edit(r0="sales")
    assert read_labels(labeller.run(labels_from="out.csv")) == {0: "sales"}


@pytest.fixture
def colleague(labeller, top):
    """A clone that shares the table of `labeller`. Both trust each other."""
    git(top, "init", "-q", "--bare", "remote.git")
    git(top, "remote", "add", "origin", str(top / "remote.git"))
    git(top, "clone", "-q", "remote.git", "other")
    name = labeller.run(share="origin").name
    with waggle.open(top / "other", init=True) as space:
        other = Labeller(space, top / "other")
        for device in (other, labeller):
            with pytest.raises(waggle.NotAllowedError) as raised:
                device.run(share="origin")
            with waggle.open(device.out.parent, name) as table_space:
                replica = re.search(r"[0-9a-f]{32}", raised.value.next_step)[0]
                table_space.members.trust(replica, operator=True, reason="a colleague")
            assert not device.run(share="origin", labels_from=labeller.out).labels_taken
        yield other


def test_what_another_device_has_written_is_no_label(labeller, colleague):
    assert colleague.run(names="ba", share="origin").rows[3].value == "sales"
    assert read_labels(labeller.run(labels_from=colleague.out)) == {}
    colleague.panel.reply = lambda *_: "support"
    assert colleague.run(attempts=6).rows[3].value == "support"  # those samples are not sent
    assert read_labels(labeller.run(labels_from=colleague.out)) == {}
    labeller.edit(r0="sales")
    assert read_labels(labeller.run(labels_from="out.csv")) == {0: "sales"}


def test_a_run_says_that_two_people_have_decided_a_row_differently(labeller, colleague):
    row = labeller.run().rows[3].task
    assert not labeller.space.approve(row, text="sales").needs_sync
    colleague.space.approve(row, text="support")
    colleague.run(share="origin")
    [sentence] = labeller.run(share="origin").ignored_decisions
    assert re.search(r"row 4\b.* Two decisions conflict", sentence)
    (labeller.out.parent / "feb.csv").write_text("text\nticket 9\n")
    with pytest.warns(UserWarning, match=r"Another file.*\(1 with conflicting decisions"):
        labeller.run(rows="feb.csv")
    labeller.space.approve(row, text="sales")
    assert labeller.run().ignored_decisions == ()


@pytest.mark.parametrize("status", ["decided", "approved"])
def test_a_file_overrules_no_colleague_whose_label_it_has_not_shown(labeller, colleague, status):
    labeller.edit(r0="sales")
    labeller.run(labels_from="out.csv", share="origin")
    edit_output(colleague.out, {0: {"answer_status": status}})
    colleague.edit(r0="support")
    table = colleague.run(labels_from="out.csv", share="origin")
    assert (read_labels(table), len(table.labels_not_taken)) == ({0: "sales"}, 1)
    assert read_labels(colleague.run(labels_from=table.kept_copies[0])) == {0: "sales"}
    colleague.edit(r0="support")
    assert read_labels(colleague.run(labels_from="out.csv")) == {0: "support"}


def test_a_sheet_that_stays_open_can_change_its_labels_and_is_told_what_it_cannot(labeller):
    labeller.run()
    sheet = labeller.out.read_bytes()
    labeller.edit(r0="sales", r1="sales")
    labeller.run(labels_from="out.csv")
    labeller.out.write_bytes(sheet)
    labeller.edit(r1="support")
    table = labeller.run(labels_from="out.csv")
    assert read_labels(table) == {0: "sales", 1: "support"}
    assert ["no longer has" in text for text in table.labels_not_taken] == [True]


@pytest.mark.parametrize("row", [0, 3])
def test_a_replaced_answer_returns_only_if_typed_into_a_later_output(labeller, top, row):
    def save_copy(name, **cells):
        copy = shutil.copy(labeller.out, top / name)
        edit_output(copy, {row: {"answer": "sales", **cells}})
        return copy

    def take(path):
        os.utime(path, ns=(time.time_ns(), time.time_ns()))
        return read_labels(labeller.run(labels_from=path, out=None))

    task = labeller.run().rows[row].task
    old = save_copy("old.csv", answer_status="approved")
    for answer in ("sales", "support"):
        labeller.space.approve(task, text=answer)
    labeller.run()
    fresh = save_copy("fresh.csv")
    assert take(old) == {row: "support"}
    assert take(fresh) == {row: "sales"}
    labeller.space.approve(task, text="support")
    labeller.run()
    assert take(fresh) == {row: "support"}


def test_an_answer_that_led_before_more_samples_came_can_be_typed_as_a_label(labeller):
    labeller.run()
    labeller.panel.reply = lambda name, _row: "sales" if name == "a" else "support"
    row = labeller.run(names="ba", attempts=5).rows[3]
    assert (row.status, row.value != "billing") == ("open", True)
    labeller.edit(r3="billing")
    assert read_labels(labeller.run(labels_from="out.csv")) == {3: "billing"}


def test_taking_one_copy_names_the_other_copys_label_for_the_same_row(labeller):
    labeller.run()
    for answer in ("sales", "support"):
        labeller.edit(r0=answer)
        labeller.run()
    [refusal] = labeller.run(labels_from="out.kept-1.csv").labels_not_taken
    assert refusal.startswith('out.kept-2.csv, line 2 ("support")')


def test_an_edited_output_that_is_passed_as_rows_gets_a_warning(labeller):
    labeller.run()
    labeller.edit(r0="support")
    rows = list(csv.DictReader(labeller.out.read_text("utf-8-sig").splitlines()))
    with pytest.warns(UserWarning, match="rows that you passed contain 1 label"):
        labeller.run(rows, out=None)


def test_an_edited_field_of_a_record_keeps_the_exact_other_fields(labeller):
    fields = {"team": TEAMS, "code": {"type": "string"}}
    schema = {"type": "object", "properties": fields, "required": list(fields)}
    labeller.panel.reply = lambda *_: {"team": "sales", "code": "007"}
    labeller.run(schema=schema)
    changes = {0: {"answer.code": "7"}, 1: {"answer.code": "7", "answer.team": "support"}}
    edit_output(labeller.out, changes)
    table = labeller.run(schema=schema, labels_from="out.csv")
    assert read_labels(table) == {1: {"team": "support", "code": "007"}}


def test_an_answer_that_is_only_spelled_otherwise_is_neither_a_label_nor_known(labeller):
    labeller.run()
    labeller.edit(r0="Billing", r1='"billing"', r2="Sales", r3="BILLING")
    assert list_statuses(labeller.run("out.csv", known="answer", out=None)).count("known") == 1
    assert read_labels(labeller.run(labels_from="out.csv")) == {2: "sales"}


def test_an_emptied_field_is_empty_unless_a_program_may_have_emptied_it(labeller):
    fields = {"name": {"type": "string"}, "country": {"type": ["string", "null"]}}
    schema = {"type": "object", "properties": fields, "required": list(fields)}
    labeller.panel.reply = lambda _name, row: {"name": "Ada", "country": "DE" if row else "NA"}
    labeller.run(schema=schema)
    emptied = {0: "answer.country", 1: "answer.country", 2: "answer.name"}
    edit_output(labeller.out, {row: {column: ""} for row, column in emptied.items()})
    table = labeller.run(schema=schema, labels_from="out.csv")
    assert read_labels(table) == {
        1: {"name": "Ada", "country": None},
        2: {"name": "", "country": "DE"},
    }
    assert len(table.labels_not_taken) == 1


def test_only_a_persons_answers_in_an_output_are_known(labeller, space):
    space.approve(labeller.run().rows[0].task, text="sales")
    labeller.run()
    labeller.edit(r1="support")
    table = labeller.run("out.csv", known="answer", out="again.csv")
    assert list_statuses(table) == ["known", "known", "decided", "open"]
    table = labeller.run("again.csv", known="input.answer", out=None)
    assert list_statuses(table) == ["known", "known", "decided", "open"]


def test_a_missing_source_of_labels_is_reported_before_anything_is_asked(labeller):
    for source in ("table-0123456789ab", "absent.csv"):
        with pytest.raises(waggle.NotFoundError):
            labeller.run(labels_from=source)
    assert not labeller.panel.asked


SPREADSHEET_ANSWERS = [
    "007", "1.50", "true", "1e5", "12345678901234567890", "2024-01-05", "50%", "=1+1", "-3",
    "Łódź", 'a "b", c', "two\nlines", "1/2", "9:05", "plain", "mistaken",
]  # fmt: skip


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("soffice"), reason="LibreOffice is not installed")
@pytest.mark.parametrize("detects_numbers", ["false", "true"])
def test_an_output_that_libreoffice_has_saved_yields_its_edited_cells_and_no_others(
    labeller, top, detects_numbers
):
    def convert(name, *options):
        profile = f"-env:UserInstallation={(top / 'profile').as_uri()}"
        command = ["soffice", profile, "--headless", *options, name]
        subprocess.run(command, cwd=top, check=True, capture_output=True)

    labeller.panel.reply = lambda _name, row: json.dumps(SPREADSHEET_ANSWERS[row])
    rows = [{"id": f"00{n}", "text": f"ticket {n}"} for n in range(len(SPREADSHEET_ANSWERS))]
    options = {"prompt": "{{id}} {{text}}", "schema": {"type": "string"}}
    written = labeller.run(rows, **options)
    assert [row.value for row in written.rows] == SPREADSHEET_ANSWERS
    convert(
        "out.csv",
        f"--infilter=CSV:44,34,76,1,,1033,false,{detects_numbers}",
        "--convert-to",
        "fods",
    )
    sheet = top / "out.fods"
    sheet.write_text(sheet.read_text().replace(">mistaken<", ">corrected<"))
    convert("out.fods", "--convert-to", "csv:Text - txt - csv (StarCalc):59,34,76")
    assert "\n1;" in labeller.out.read_text(), "the spreadsheet has changed the ids"
    table = labeller.run(rows, labels_from="out.csv", **options)
    assert read_labels(table) == {len(rows) - 1: "corrected"}
