"""Reads the file or directory that is to be imported."""

from __future__ import annotations

import os
from collections.abc import Collection

from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.utils.text_encodings import list_decoding_warnings
from waggle.workqueue.taskfile import header
from waggle.workqueue.taskfile.encoding import decode_task_file
from waggle.workqueue.taskfile.formats import backlog, detect
from waggle.workqueue.taskfile.formats.model import ParsedTaskList, build_format_error
from waggle.workqueue.taskfile.limits import FILE_BYTES_MAX, TASKS_MAX, check_limit

_MAIN_FILES = ("tasks.md", "tasks.json", "tasks/tasks.json", "issues.jsonl", "prd.json")
"""The files that stand for a directory such as `specs/001-login` or `.beads`."""
_BACKLOG_DIRS = ("", "tasks", "completed")


class Source(Struct, frozen=True, kw_only=True):
    """A task file, or a directory of Backlog.md files."""

    path: str
    text: str = ""
    """The file's text, with its own line ends and byte order mark."""
    encoding: str = ""
    files: dict[str, str] | None = None
    """For a directory, the text of each Markdown file."""

    @property
    def is_rendered(self) -> bool:
        """Whether waggle generated the file, or was asked to tag it."""
        return bool(header.parse_rendered_file(self.text)) and detect.is_markdown(
            self.path, self.text
        )

    def read_tasks(
        self, tag: str | None, known_titles: Collection[str], all_titles: Collection[str] = ()
    ) -> ParsedTaskList:
        """Parse the tasks; see `read_task_list`."""
        if self.files is not None:
            if not any(map(backlog.is_backlog_task, self.files.values())):
                raise build_format_error(
                    "it is a directory, and waggle can import a directory only if it has "
                    "Backlog.md tasks",
                    "Give the path of the file that lists the tasks.",
                )
            return backlog.read_backlog(self.files)
        result = detect.read_task_list(
            self.path,
            _normalize_text(self.text),
            tag=tag,
            known_titles=known_titles,
            all_titles=all_titles,
        )
        result.notes.extend(list_decoding_warnings("the file", self.text, self.encoding))
        return result


def load_source(path: str) -> Source:
    """Read `path`; raise `not_found`, `invalid`, `limit` or `environment`."""
    if os.path.isdir(path):
        candidates = (os.path.join(path, name) for name in _MAIN_FILES)
        main_file = next(filter(os.path.isfile, candidates), None)
        if main_file is None:
            return Source(path=path, files=_read_markdown_files(path))
        path = main_file
    data = header.read_limited_bytes(path)
    if data is None:
        raise WaggleError(
            "not_found",
            f"nothing was imported, because {path} does not exist",
            "Give the path of a file that lists tasks. To create one, run `waggle render DIR`, "
            "and add your tasks to DIR/QUEUE.md.",
        )
    text, encoding = decode_task_file(path, data)
    return Source(path=path, text=header.convert_mac_line_ends(text), encoding=encoding)


def _read_markdown_files(root: str) -> dict[str, str]:
    try:
        files = [
            file
            for name in _BACKLOG_DIRS
            if os.path.isdir(directory := os.path.join(root, name))
            for file in os.scandir(directory)
            if file.name.lower().endswith(".md") and file.is_file()
        ]
        check_limit(len(files), TASKS_MAX, "tasks")
        check_limit(sum(file.stat().st_size for file in files), FILE_BYTES_MAX, "bytes")
    except OSError as error:
        raise WaggleError(
            "environment",
            f"cannot read {root}: {error.strerror}",
            "Make sure that you may read it, or give another path.",
        ) from error
    return {
        os.path.relpath(path, root): _normalize_text(header.read_text_file(path) or "")
        for path in sorted(file.path for file in files)
    }


def _normalize_text(text: str) -> str:
    """Remove the byte order mark and the DOS end-of-file mark, and use Unix line ends."""
    return text.lstrip(header.BOM).rstrip("\x1a").replace("\r\n", "\n").replace("\r", "\n")
