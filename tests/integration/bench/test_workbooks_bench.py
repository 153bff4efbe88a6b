"""The benchmark of workbooks runs at a small size. No test asserts on timing."""

from bench.workbooks import public
from bench.workbooks.__main__ import measure_cost
from tests.support.workbooks import readers, samples


def test_waggles_way_writes_an_answer_for_each_row(tmp_path):
    measure_cost(tmp_path, 5, 1)
    cells = readers.read_cells((tmp_path / "copy.xlsx").read_bytes(), "Tickets")
    assert [cells[row, 7] for row in range(1, 7)] == ["answer", *["sales"] * 5]


def test_only_a_copy_with_its_cells_in_place_is_whole(tmp_path, monkeypatch):
    path = tmp_path / "in.xlsx"
    path.write_bytes(samples.KINDS["filter.xlsx"]())
    outcomes = [public.copy_workbook(path, tmp_path / "copy.xlsx")]
    copy = samples.label_workbook(path.name, path.read_bytes())
    for change in [("<v>3</v>", "<v>4</v>"), ("of ticket 1", "of ticket 2")]:
        changed = type(copy)(samples.substitute(copy.data, samples.SHEET, change))
        monkeypatch.setattr(public, "label_workbook", lambda *_, changed=changed, **__: changed)
        outcomes.append(public.copy_workbook(path, tmp_path / "copy.xlsx"))
    assert outcomes[0] == public.WHOLE
    assert len(set(outcomes)) == 3
