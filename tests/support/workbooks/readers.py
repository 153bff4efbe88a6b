"""What three readers that are independent of waggle find in a workbook and in its copy."""

import io
import re
import shutil
import subprocess
import warnings
import zipfile
from pathlib import Path
from xml.sax.saxutils import escape

import openpyxl
import pytest

POI = Path(__file__).with_name("poi")
POI_LIBRARIES = POI / "target" / "dependency"
needs_poi = pytest.mark.skipif(
    not (shutil.which("java") and POI_LIBRARIES.is_dir()), reason="run `make install-poi`"
)
needs_libreoffice = pytest.mark.skipif(
    not shutil.which("soffice"), reason="LibreOffice is not installed"
)
_RANGE_PART = re.compile(r"xl/(workbook|tables/\w+|queryTables/\w+)\.xml")
_SORT_MACRO = """Sub Main
  On Error GoTo Failed
  Dim hidden(0) As New com.sun.star.beans.PropertyValue
  Dim fields(0) As New com.sun.star.table.TableSortField
  Dim options(1) As New com.sun.star.beans.PropertyValue
  hidden(0).Name = "Hidden" : hidden(0).Value = True
  book = StarDesktop.loadComponentFromURL("{url}", "_blank", 0, hidden())
  If book.DatabaseRanges.Count > 0 Then
    range = book.DatabaseRanges.getByIndex(0)
  Else
    range = book.getPropertyValue("UnnamedDatabaseRanges").getByTable({sheet})
  End If
  fields(0).Field = 0 : fields(0).IsAscending = False
  options(0).Name = "SortFields" : options(0).Value = fields()
  options(1).Name = "ContainsHeader" : options(1).Value = True
  range.ReferredCells.sort(options())
  book.Sheets.getByIndex({sheet}).getCellRangeByName("{address}").String = "{text}"
  book.store()
  book.close(True)
  Exit Sub
Failed:
  Open "{url}.error" For Output As #1 : Print #1, Erl, Error$ : Close #1
  StarDesktop.terminate()
End Sub"""


def read_parts(data):
    with zipfile.ZipFile(io.BytesIO(data)) as archive:
        return {name: archive.read(name) for name in archive.namelist()}


def read_cells(data: bytes, sheet: str, *, data_only: bool = True) -> dict[tuple[int, int], object]:
    """Return the filled cells of `sheet` by row and column: their saved values, or formulas."""
    with warnings.catch_warnings(action="ignore"):  # it names each feature that it does not know
        cells = openpyxl.load_workbook(io.BytesIO(data), read_only=True, data_only=data_only)[sheet]
        cells.reset_dimensions()
        filled = (cell for row in cells.iter_rows() for cell in row if cell.value is not None)
        return {(cell.row, cell.column): cell.value for cell in filled}


def list_damage(original: bytes, copy: bytes, sheet: str) -> list[str]:
    """Return what `copy` has lost of `original`, of which only `sheet` may have gained cells."""
    before, after = read_parts(original), read_parts(copy)
    damage = [f"the part {name} is missing or new" for name in before.keys() ^ after.keys()]
    changed = [name for name in before if before[name] != after.get(name)]
    others = [name for name in changed if not _RANGE_PART.fullmatch(name)]
    if len(others) != 1:
        damage.append(f"not only the sheet has changed: {others}")
    for data_only in (True, False):
        old, new = (read_cells(data, sheet, data_only=data_only) for data in (original, copy))
        for place, value in old.items():
            is_renamed = isinstance(value, str) and new.get(place) == f"input.{value}"
            if _describe(new.get(place)) != _describe(value) and not is_renamed:
                damage.append(f"the cell at {place} has changed")
    return damage


def _describe(value):
    return getattr(value, "__dict__", value)  # an array formula has no equality


def list_structure_problems(paths: list[Path]) -> list[set[str]]:
    """Return what Apache POI finds wrong with each of `paths`, mostly by the format's schema."""
    argv = ["java", "-cp", f"{POI_LIBRARIES}/*", POI / "ListProblems.java", *paths]
    printed = subprocess.run(argv, check=True, capture_output=True, text=True).stdout
    problems = {str(path): set() for path in paths}
    for line in printed.splitlines():
        path, _, problem = line.partition("\t")
        if path in problems:  # the libraries log there too
            problems[path].add(problem)
    return [problems[str(path)] for path in paths]


def run_libreoffice(directory, *arguments):
    profile = f"-env:UserInstallation={(directory / 'profile').as_uri()}"
    argv = ["soffice", profile, "--headless", *arguments]
    subprocess.run(argv, cwd=directory, check=True, capture_output=True)


def save_in_libreoffice(directory: Path, paths: list[Path]) -> list[Path]:
    """Open and save each of `paths`, and return the saved files. A failure leaves none."""
    run_libreoffice(directory, "--convert-to", "xlsx", "--outdir", "saved", *paths)
    return [directory / "saved" / f"{path.stem}.xlsx" for path in paths]


def sort_in_libreoffice(path, sheet_index, address, text):
    """Sort a sheet's table or filter down its first column, type `text` at `address`, and save."""
    run_libreoffice(path.parent, "--terminate_after_init")  # this creates the profile's macros
    macro = _SORT_MACRO.format(url=path.as_uri(), sheet=sheet_index, address=address, text=text)
    (path.parent / "profile/user/basic/Standard/Module1.xba").write_text(
        '<script:module xmlns:script="http://openoffice.org/2000/script" script:name="Module1" '
        f'script:language="StarBasic">{escape(macro)}</script:module>'
    )
    run_libreoffice(path.parent, "macro:///Standard.Module1.Main")
    error = Path(f"{path}.error")
    assert not error.exists(), error.read_text()
