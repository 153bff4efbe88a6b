"""The limits on task files. Each is checked before the work that it bounds. Pure."""

from __future__ import annotations

from waggle.workqueue.taskfile.file_errors import TaskFileLimitError

FILE_BYTES_MAX = 16 * 1024 * 1024
"""The size of a file, or of all task files in a directory."""
TASKS_MAX = 50_000
"""The number of tasks, rows or Markdown list items."""
NESTING_MAX = 50
"""The depth of Markdown lists and quotes. JSON has the limit in utils/parsing.py."""
MARKDOWN_LINES_MAX = 200_000
JSON_VALUES_MAX = 1_000_000
"""The number of commas and opening brackets, which bounds the number of values."""
CSV_CELLS_MAX = 2_000_000
"""The number of separators and line ends, which bounds the number of cells."""


def check_limit(count: int, limit: int, unit: str) -> None:
    """Raise `limit` if the file has more than `limit` of `unit`."""
    if count > limit:
        raise TaskFileLimitError(
            "limit",
            f"has more than {limit:,} {unit}",
            "Split or simplify the file, then try again.",
        )
