"""A view that another version of waggle left behind is rebuilt if its tables differ."""

from collections.abc import Mapping, Sequence
from contextlib import closing
from pathlib import Path

from waggle.core.log.format.entry import Body, Entry
from waggle.core.log.view.view import Tables, View


class ItemFold:
    name = "items"
    version = 1
    kinds: tuple[type[Body], ...] = ()
    digest_queries_by_table: Mapping[str, str] = {}

    def __init__(self, columns: str) -> None:
        self.schema = f"CREATE TABLE item({columns});\n"

    def apply(self, tables: Tables, entries: Sequence[Entry]) -> None:
        """Fold nothing."""


def test_new_column_takes_effect_without_a_new_fold_version(tmp_path: Path) -> None:
    View(str(tmp_path), "main", [ItemFold("name")], frozenset()).close()
    with closing(View(str(tmp_path), "main", [ItemFold("name, size")], frozenset())) as view:
        columns = view.db.execute("SELECT name FROM pragma_table_info('item')").fetchall()
    assert columns == [("name",), ("size",)]
