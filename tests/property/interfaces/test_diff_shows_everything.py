"""Every view of a change shows all that git's own diff does, for random pairs of trees."""

from __future__ import annotations

import os
import random
from pathlib import Path

import pytest
from tests.conftest import git

from waggle.agents.reviews.prompt_diff import load_prompt_diff
from waggle.base.git.locate import Repository
from waggle.interfaces.web.diff_view import ComparedFile, build_side_by_side, quote_path
from waggle.isolation.worktree.diff import build_patch, list_changed_lines

Entry = tuple[str, bytes]
"""A mode, and the content of the file or the commit of the submodule."""

NAMES = (
    "a.py", "b.sh", "dir/c", "with space", "two  spaces", "end ", "end", "tab\there", "line\nbreak",
    'quo"te', "back\\slash", "é.md", "bad\udcff", "bad\udcfe", "x\u202ey", "-dash", "@@ -1 +1 @@",
    "diff --git a b", "<b>",
)  # fmt: skip
LINES = (
    b"one", b"two", b"", b" ", b"one\r", b"\xff", b"\xfe", b"a\0b", b"-- x", b"++ y",
    b"@@ -1 +1 @@", b"\\ No newline at end of file", b"a\rb", b"\x0c", b"binary, 1",
)  # fmt: skip
PNG = b"\x89PNG\r\n\x1a\n\0"
KINDS = {"100644": "file", "100755": "executable", "120000": "symlink", "160000": "submodule"}
HIDING_SETTINGS = {
    "diff.suppressBlankEmpty": "true",
    "diff.ignoreSubmodules": "all",
    "core.fileMode": "false",
    "core.autocrlf": "true",
}


def draw_entry(rng: random.Random) -> Entry:
    mode = rng.choice(["100644", "100644", *KINDS])
    if mode == "160000":
        return mode, rng.randbytes(20).hex().encode()
    if mode == "120000":
        return mode, rng.choice([b"one", b"../two"])
    if rng.random() < 0.15:
        return mode, PNG + rng.randbytes(4)
    text = b"".join(rng.choice(LINES) + b"\n" for _ in range(rng.choice([0, 1, 3, 25])))
    return mode, text.removesuffix(b"\n") if rng.random() < 0.3 else text


def edit_entry(rng: random.Random, entry: Entry) -> Entry:
    mode, content = entry
    if not mode.startswith("100"):
        return rng.choice([draw_entry(rng), ("100644", content)])
    return rng.choice(
        [
            draw_entry(rng),
            ("100644" if mode == "100755" else "100755", content),
            (mode, content + b"\n"),
            (mode, content.removesuffix(b"\n")),
            (mode, content.replace(b"\n", b"\r\n")),
            (mode, content.replace(b"two", b"2")),
            (mode, content.replace(b"\xff", b"\xfe")),
        ]
    )


def draw_change(rng: random.Random, old: dict[str, Entry]) -> dict[str, Entry]:
    new = dict(old)
    free = [name for name in NAMES if name not in old]
    for name, entry in old.items():
        if rng.random() < 0.6:
            new[name] = edit_entry(rng, entry)
        if rng.random() < 0.3:
            moved = new.pop(name)
            if free and rng.random() < 0.7:
                new[free.pop()] = moved
    return new | {name: draw_entry(rng) for name in free[:2]}


def commit_files(root: Path, files: dict[str, Entry]) -> str:
    script = b"commit refs/heads/made\ncommitter a <a@b> 0 +0000\ndata 0\ndeleteall\n"
    for name, (mode, content) in files.items():
        path = "".join(f"\\{byte:03o}" for byte in os.fsencode(name))
        if mode == "160000":
            script += f'M {mode} {content.decode()} "{path}"\n'.encode()
        else:
            script += f'M {mode} inline "{path}"\ndata {len(content)}\n'.encode() + content + b"\n"
    git(root, "fast-import", "--quiet", "--force", data=script)
    return git(root, "rev-parse", "made")


def to_text(entry: Entry | None) -> bytes:
    if entry is None:
        return b""
    mode, content = entry
    return b"Subproject commit %s\n" % content if mode == "160000" else content


def apply_shown_rows(file: ComparedFile, side: str, old: bytes) -> bytes:
    """Return what a reader of the rows of `side` would expect the file `old` to become."""
    lines = [line + b"\n" for line in old.split(b"\n")]
    lines[-1:] = filter(None, [lines[-1][:-1]])
    result, position = [], 0
    for row in (row for hunk in file.hunks for row in hunk):
        cell = getattr(row, side)
        text = os.fsencode("".join(piece for _, _, piece in cell.pieces))
        text += b"" if cell.lacks_newline else b"\n"
        if row.number:
            result += lines[position : row.number - 1]
            position = row.number
            if cell.kind == "gone":
                assert text == lines[position - 1]
            else:
                result.append(lines[position - 1])
        elif cell.kind == "new":
            result.append(text)
    return b"".join(result + lines[position:])


def check_side(
    files: list[ComparedFile], side: str, old: dict[str, Entry], new: dict[str, Entry]
) -> None:
    shown = {getattr(file, side).path: file for file in files if getattr(file, side)}
    assert len({quote_path(path) for path in shown}) == len(shown)
    seen = set()
    for path, file in shown.items():
        change = getattr(file, side)
        sources = (name for name in old if f"from {quote_path(name)}," in f"{change.description},")
        source = next(sources, path)
        seen |= {source, path}
        before, after = old.get(source), new.get(path)
        modes = [entry[0] for entry in (before, after) if entry]
        if len(modes) == 1 or modes[0] != modes[1]:
            assert change.description
            kinds = {KINDS[mode] for mode in modes} - {"file"}
            assert all(kind in change.description for kind in kinds)
        texts = [to_text(before), to_text(after)]
        if file.skip_reason or "binary" in change.description:
            assert any(text.startswith(PNG) for text in texts)
        if "binary" in change.description:
            texts = [b"" if text.startswith(PNG) else text for text in texts]
        if not file.skip_reason:
            assert apply_shown_rows(file, side, texts[0]) == texts[1]
            assert not file.is_cut
    assert seen == {name for name in old | new if old.get(name) != new.get(name)}


@pytest.mark.parametrize("seed", range(12))
def test_no_view_hides_a_part_of_a_change(tmp_path: Path, seed: int) -> None:
    rng = random.Random(seed)
    git(tmp_path, "init", "-q")
    old = {name: draw_entry(rng) for name in rng.sample(NAMES, 12)}
    left, right = draw_change(rng, old), draw_change(rng, old)
    base, commit, other = (commit_files(tmp_path, files) for files in (old, left, right))
    output = tmp_path / "patch"
    options = ("-M", "--text", f"--output={output}")
    git(tmp_path, "-c", "core.quotePath=false", "diff", *options, base, commit)
    for name, value in HIDING_SETTINGS.items():
        git(tmp_path, "config", name, value)
    repository = Repository(str(tmp_path / ".git"), None)

    assert build_patch(repository, base, commit, text=True) == output.read_bytes()
    alone = build_side_by_side(repository.git_dir, base, (commit, None)).files
    check_side(list(alone), "left", old, left)
    both = build_side_by_side(repository.git_dir, base, (commit, other)).files
    check_side(list(both), "left", old, left)
    check_side(list(both), "right", old, right)
    for file in both:
        if file.is_same:
            assert left.get(file.left.path) == right.get(file.right.path)

    patch = build_patch(repository, base, commit)
    prompt = load_prompt_diff(repository, (base, commit))
    restored = prompt.replace("␍", "\r").replace("\ufffd", "\0")
    rows = patch.decode(errors="backslashreplace").split("\n")
    assert sorted(restored.split("\n")) == sorted(rows)
    facts = ("old mode", "new mode", "new file", "deleted file", "rename ", "binary, ")
    assert {row for row in rows if row.startswith(facts)} <= {*list_changed_lines(patch)}


def test_a_submodule_that_git_is_told_to_ignore_is_shown(tmp_path: Path) -> None:
    git(tmp_path, "init", "-q")
    modules = ("100644", b'[submodule "lib"]\npath = lib\nurl = ./lib\nignore = all\n')
    base, commit = (
        commit_files(tmp_path, {".gitmodules": modules, "lib": ("160000", digit * 40)})
        for digit in (b"1", b"2")
    )
    git(tmp_path, "checkout", "-q", "made")
    (file,) = build_side_by_side(str(tmp_path / ".git"), base, (commit, None)).files
    assert (file.path, file.lines) == ("lib", 2)
