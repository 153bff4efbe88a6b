"""What a candidate changes, file by file and as a patch, whatever it says of its own files.

Attributes (`*.py -diff`), drivers and settings have no say here: what a person is shown before
they apply a candidate has to be what is applied.
"""

from __future__ import annotations

import contextlib
import posixpath
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

import msgspec
from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.globs import matched
from waggle.base.shape import Shape
from waggle.git.locate import Repository
from waggle.worktree import commits
from waggle.worktree.commits import LINK, FileChange, blobs, file_changes, main_git, readable

_FORMATS = (
    b"\x89PNG\r\n\x1a\n", b"\xff\xd8\xff", b"\0\0\1\0", b"PK\3\4",
    b"\x1f\x8b\x08", b"\xfd7zXZ\0", b"\x28\xb5\x2f\xfd", b"wOFF\0", b"wOF2\0", b"\0\1\0\0",
    b"OTTO\0", b"\x7fELF", b"\0asm", b"MZ\x90\0", b"\xca\xfe\xba\xbe", b"\xcf\xfa\xed\xfe",
    b"SQLite format 3\0", b"\x93NUMPY", b"\0\0\0\x20ftyp",
)  # fmt: skip
"""How pictures, archives, fonts and programs begin. Any other file is shown as text: bytes that
are none can be put into a comment, and what a share of them would hide is then code. A GIF is not
among them, since a script can begin as one."""
TOLD_CHARS_MAX = 20_000
"""So much of a change is told to an agent."""
_INDEX = re.compile(rb"^index ([0-9a-f]+)\.\.([0-9a-f]+)", re.MULTILINE)


def patch(repository: Repository, base: str | None, commit: str, *, text: bool = False) -> bytes:
    """Difference of two commits as `git diff` does, with every byte of every text.

    A picture or an archive is told in a line, unless `text` asks for all of it.
    """
    raw = commits.compare(repository, base, commit, "-p", "-M", "--text", "--no-color")
    if text or b"\0" not in raw:
        return raw
    parts = {part: _blob(part) for part in file_parts(raw)}
    found = blobs(repository, [one for one in parts.values() if one])
    return b"".join(
        _cut(part) if found.get(blob, b"").startswith(_FORMATS) else part
        for part, blob in parts.items()
    )


def file_parts(raw: bytes) -> Iterator[bytes]:
    """Cut a patch before each file; within one, every line starts with another character."""
    at = 0
    while at < len(raw):
        following = raw.find(b"\ndiff --git ", at)
        end = len(raw) if following < 0 else following + 1
        yield raw[at:end]
        at = end


def _blob(part: bytes) -> str:
    """Blob that a file's part of a patch leads to; nothing where no byte is strange."""
    found = _INDEX.search(part) if b"\0" in part else None
    if found is None:
        return ""
    old, new = found.groups()
    return (old if new.strip(b"0") == b"" else new).decode()


def _cut(part: bytes) -> bytes:
    """A file's part of a patch without its content."""
    head, _, content = part.partition(b"\n@@ ")
    return head + b"\nbinary, %d bytes of difference: --text shows them\n" % len(content)


def summary(repository: Repository, base: str | None, commit: str) -> bytes:
    """How much changes in which file, as `git diff --stat` does."""
    return commits.compare(repository, base, commit, "--stat", "-M", "--text")


def size(repository: Repository, base: str | None, commit: str) -> str:
    """How much changes, such as `2 files, +9 -2`."""
    rows = commits.compare(repository, base, commit, "--numstat", "-M", "--text").splitlines()
    counts = [row.split(b"\t")[:2] for row in rows]  # of a file that is no text, dashes
    added, gone = (sum(int(one[side].replace(b"-", b"0")) for one in counts) for side in (0, 1))
    return f"{len(rows)} file{'s' * (len(rows) != 1)}, +{added} -{gone}"


def line_counts(
    repository: Repository, base: str | None, results: Sequence[str]
) -> Mapping[str, tuple[int, int]]:
    """How many lines each of several commits adds and takes away."""
    if base is None or not results:
        return {}
    for one in results:
        commits.bounded(repository, base, one)
    asked = "".join(f"{one} {base}\n" for one in results).encode()
    plain = ("diff-tree", "-r", "--stdin", "--no-ext-diff", "--no-textconv", "--numstat", "-M")
    found = dict.fromkeys(results, (0, 0))
    commit = ""
    for row in (
        main_git(repository).run(*plain, "--text", data=asked).decode(errors="replace").splitlines()
    ):
        words = row.split("\t")
        if len(words) == 1:
            commit = row
        elif words[0].isdecimal() and commit in found:
            added, gone = found[commit]
            found[commit] = added + int(words[0]), gone + int(words[1])
    return found


def as_told(repository: Repository, before: str, after: str) -> str:
    """Change as an agent is told of it, cut where it is long; nothing where it cannot be read."""
    with contextlib.suppress(WaggleError):  # then the agent has to do without
        text = commits.compare(repository, before, after, "-p", "-M").decode(errors="replace")
        return text if len(text) <= TOLD_CHARS_MAX else f"{text[:TOLD_CHARS_MAX]}\n[cut here]"
    return ""


def is_same_change(repository: Repository, first: tuple[str, str], second: tuple[str, str]) -> bool:
    """Return whether two pairs of commits differ by the same lines, wherever those lines are."""
    git = commits.main_git(repository)
    try:
        patches = [commits.compare(repository, *pair, "-p", "-U0") for pair in (first, second)]
        ids = [git.run("patch-id", "--stable", data=patch).split()[:1] for patch in patches]
    except WaggleError:  # one of them cannot be read, so nobody can tell
        return False
    return ids[0] == ids[1]


# --- obeyed --------------------------------------------------------------------------------------
# Files that the user's own tools obey or run: to be named before they enter the work tree.
#
# A candidate's code runs when somebody runs it. These run, or give orders, by being there: an
# agent's hook at its next start, an editor's task when the folder is opened, CI after a push.

EXECUTABLE = "100755"


class FileKind(Struct, frozen=True, kw_only=True):
    """A kind of such files."""

    words: str
    """What becomes of one of them, said of the file."""
    globs: tuple[str, ...]
    """Without capitals they match in any case."""
    asks: bool = True
    """Whether it acts without being called, so that the user has to agree first."""


KINDS = (
    FileKind(
        words="names programs that your coding agents start",
        globs=("**/.mcp.json", "**/mcp.json", "**/mcp_config.json"),
    ),
    FileKind(
        words="your coding agents obey it",
        globs=(
            "**/.claude/**", "**/claude.md", "**/claude.local.md", "**/agents.md",
            "**/agents.override.md", "**/.agents/**", "**/.codex/**", "**/.gemini/**",
            "**/gemini.md", "**/.qwen/**", "**/qwen.md", "**/opencode.json", "**/opencode.jsonc",
            "**/.opencode/**", "**/.cursor/**", "**/.cursorrules", "**/.aider.conf.yml",
            ".github/copilot-instructions.md", ".github/instructions/**", ".github/prompts/**",
            ".github/agents/**", ".github/hooks/**",
            "**/.windsurf/**", "**/.windsurfrules", "**/.clinerules", "**/.clinerules/**",
            "**/.roo/**", "**/.roorules", "**/.continue/**", "**/.kiro/**", "**/.junie/**",
            "**/.amazonq/**", "**/.augment/**", "**/.goosehints", "**/.crush.json",
        ),
    ),
    FileKind(
        words="your CI runs it, with its keys, after a push",
        globs=(
            ".github/workflows/**", "**/.github/actions/**", "**/action.yml", "**/action.yaml",
            ".gitlab-ci.yml", ".gitlab/**", ".circleci/**", ".travis.yml", "azure-pipelines.yml",
            ".azure-pipelines/**", "bitbucket-pipelines.yml", ".buildkite/**", ".drone.yml",
            ".woodpecker.yml", ".woodpecker/**", ".forgejo/workflows/**", ".gitea/workflows/**",
            ".cirrus.yml", "appveyor.yml", ".appveyor.yml", "**/jenkinsfile",
        ),
    ),
    FileKind(
        words="your editor obeys it, and may run what it names",
        globs=(
            "**/.vscode/**", "**/*.code-workspace", "**/.idea/**", "**/.fleet/**", "**/.zed/**",
            "**/.vimrc", "**/.exrc", "**/.nvimrc", "**/.nvim.lua", "**/.dir-locals.el",
            "**/.devcontainer/**", "**/.devcontainer.json", "**/*.sublime-project",
        ),
    ),
    FileKind(
        words="git runs it where hooks are set up",
        globs=(
            "**/.githooks/**", "**/.husky/**", "**/.pre-commit-config.yaml", "**/lefthook.yml",
            "**/.lefthook.yml", "**/.lefthook/**", "**/.overcommit.yml",
        ),
    ),
    FileKind(
        words="git obeys it, also in what it shows as changed",
        globs=("**/.gitattributes", ".gitmodules", "**/.gitconfig"),
        asks=False,
    ),
    FileKind(
        words="your shell obeys it when you enter the folder",
        globs=(
            "**/.envrc", "**/.tool-versions", "**/mise.toml", "**/.mise.toml", "**/mise.local.toml",
            "**/.mise/**", "**/.autoenv", "**/.autoenv.zsh", "**/.env.fish",
        ),
    ),
    FileKind(
        words="your package manager obeys it",
        globs=(
            "**/.npmrc", "**/.yarnrc", "**/.yarnrc.yml", "**/.yarn/**", "**/.pnpmfile.cjs",
            "**/.cargo/config.toml", "**/.cargo/config", "**/pip.conf",
        ),
    ),
    FileKind(
        words="runs when the project is installed or tested",
        globs=("**/setup.py", "**/conftest.py", "**/sitecustomize.py", "**/*.pth", "**/build.rs"),
        asks=False,
    ),
)  # fmt: skip
"""The first kind that fits a path tells of it."""


class Obeyed(Shape, frozen=True, kw_only=True):
    """A file that a tool of the user's obeys or runs."""

    path: str
    why: str
    asks: bool


def obeyed(changes: Iterable[FileChange], read: Callable[[str], bytes]) -> list[Obeyed]:
    """What the user's tools would obey or run; `read` gives the content of a blob."""
    found = []
    for change in changes:
        if change.is_gone or change.is_submodule:
            continue
        why = _by_content(change, read) or _by_path(change.path)
        if why is None and change.mode == EXECUTABLE != change.old_mode:
            why = "is a program now", False
        if why is not None:
            found.append(Obeyed(path=readable(change.path), why=why[0], asks=why[1]))
    return found


def obeyed_in(repository: Repository, base: str | None, commit: str) -> list[Obeyed]:
    """What the user's tools would obey or run of what a candidate changes."""
    return obeyed(
        file_changes(repository, base, commit), lambda blob: blobs(repository, [blob])[blob]
    )


def _by_path(path: str) -> tuple[str, bool] | None:
    return next(((kind.words, kind.asks) for kind in KINDS if matched([path], kind.globs)), None)


def _by_content(change: FileChange, read: Callable[[str], bytes]) -> tuple[str, bool] | None:
    if change.mode == LINK:
        target = read(change.blob).decode(errors="replace")
        whole = posixpath.normpath(posixpath.join(posixpath.dirname(change.path), target))
        if posixpath.isabs(target) or whole == ".." or whole.startswith("../"):
            return f"is a link that leads out of the repository, to {target}", True
    elif posixpath.basename(change.path) == "package.json":
        before = {} if change.is_new else _scripts(read(change.old_blob))
        if _scripts(read(change.blob)) != before:
            return "has other scripts, which your package manager runs", False
    return None


def _scripts(text: bytes) -> object:
    """Scripts of a package; one that cannot be read has none that run."""
    try:
        whole = msgspec.json.decode(text)
    except (msgspec.DecodeError, UnicodeDecodeError):
        return {}
    return whole.get("scripts") or {} if isinstance(whole, dict) else {}
