"""The side-by-side view of real commits: each file's status and its lines."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.conftest import git

from waggle.interfaces.web import diff_view
from waggle.interfaces.web.diff_view import ComparedFile

PNG_BYTES = b"\x89PNG\r\n\x1a\n" + bytes(range(256))
HOSTILE_NAME = 'a "b"\ndiff --git c\u202e'


@pytest.fixture
def project(tmp_path: Path) -> Path:
    """Return a repository with one file for each kind of change."""
    git(tmp_path, "init", "-q")
    for name in ("edited", "moved", "linked", "run", "gone"):
        (tmp_path / f"{name}.py").write_text("".join(f"{name} {n}\n" for n in range(30)))
    (tmp_path / "bee.png").write_bytes(PNG_BYTES)
    commit(tmp_path)
    return tmp_path


def commit(project: Path) -> str:
    git(project, "add", "-A")
    git(project, "commit", "-q", "-m", "work")
    return git(project, "rev-parse", "HEAD")


def compare_by_path(project: Path, *commits: str) -> dict[str, ComparedFile]:
    files = diff_view.build_side_by_side(
        str(project / ".git"), git(project, "rev-parse", "base"), (*commits, None)[:2]
    )
    return {item.path: item for item in files.files}


def test_each_file_has_a_status_description(project: Path) -> None:
    git(project, "tag", "base")
    (project / "moved.py").rename(project / "away.py")
    (project / "linked.py").unlink()
    (project / "linked.py").symlink_to("edited.py")
    (project / "run.py").chmod(0o755)
    (project / "gone.py").unlink()
    (project / "bee.png").write_bytes(PNG_BYTES + b"\0more")
    (project / HOSTILE_NAME).write_text("new\n")
    (project / "edited.py").write_text((project / "edited.py").read_text().replace("edited 7", "7"))
    files = compare_by_path(project, commit(project))
    descriptions = {path: item.left.description for path, item in files.items() if item.left}
    assert descriptions == {
        "away.py": "renamed from moved.py",
        "linked.py": "changed from file to symlink",
        "run.py": "now executable",
        "gone.py": "deleted file",
        "bee.png": "",
        HOSTILE_NAME: "new file",
        "edited.py": "",
    }
    assert files["bee.png"].skip_reason
    assert (
        list_left_lines(files["edited.py"], "gone"),
        list_left_lines(files["edited.py"], "new"),
    ) == (
        ["edited 7"],
        ["7"],
    )
    assert list_left_lines(files[HOSTILE_NAME], "new") == ["new"]
    assert list_left_lines(files["linked.py"], "new") == ["edited.py"]
    assert len(list_left_lines(files["linked.py"], "gone")) == 30


def list_left_lines(file: ComparedFile, kind: str) -> list[str]:
    """Return the left side's lines of the given kind."""
    cells = [row.left for hunk in file.hunks for row in hunk if row.left.kind == kind]
    return ["".join(text for _, _, text in cell.pieces) for cell in cells]


def test_files_are_ordered_by_review_effort(project: Path) -> None:
    (project / "package-lock.json").write_text("1\n")
    (project / "README.md").write_text("1\n")
    commit(project)
    git(project, "tag", "base")
    sizes = {"package-lock.json": 900, "README.md": 20, "edited.py": 12, "run.py": 40, ".envrc": 1}
    for path, lines in sizes.items():
        (project / path).write_text("".join(f"{n}\n" for n in range(lines)))
    first = commit(project)
    (project / "run.py").write_text("other\n")
    second = commit(project)
    files = compare_by_path(project, first, second)
    # Tool configuration comes first, and files with identical changes come last.
    assert [*files] == [".envrc", "run.py", "edited.py", "README.md", "package-lock.json"]
    assert [path for path, file in files.items() if file.is_same] == [
        ".envrc", "edited.py", "README.md", "package-lock.json",
    ]  # fmt: skip
    assert files[".envrc"].warning


def test_long_lines_are_truncated_except_in_single_file_view(project: Path) -> None:
    git(project, "tag", "base")
    (project / "edited.py").write_text("x" * 5000)
    result, directory, base = (
        commit(project),
        str(project / ".git"),
        git(project, "rev-parse", "base"),
    )
    (short,) = diff_view.build_side_by_side(directory, base, (result, None)).files
    (full,) = diff_view.build_side_by_side(directory, base, (result, None), file=0).files
    assert [len(line) for line in list_left_lines(short, "new")] == [diff_view.CHARS_MAX]
    assert [row.left.more for hunk in short.hunks for row in hunk][-1] == 5000 - diff_view.CHARS_MAX
    assert list_left_lines(full, "new") == ["x" * 5000]
