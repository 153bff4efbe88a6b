"""A candidate's changes, as a list of files and as a patch that the candidate cannot influence.

Attributes (`*.py -diff`), diff drivers and git settings are ignored, because what a person sees
before applying a candidate must be exactly what is applied.
"""

from __future__ import annotations

import contextlib
import posixpath
import re
from collections.abc import Callable, Iterable, Iterator
from functools import lru_cache

import msgspec
from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.git.removed_commits import load_removed_commits
from waggle.base.shared_types import (
    Obeyed,  # noqa: F401 - older pickles look for it here
    SensitiveFile,
)
from waggle.base.utils.globs import filter_protected_paths
from waggle.base.utils.parsing import (
    parse_nested,
)
from waggle.isolation.catalog.tools import TOOLS
from waggle.isolation.clients import CLIENTS
from waggle.isolation.worktree import commits
from waggle.isolation.worktree.commits import (
    LINK,
    FileChange,
    list_file_changes,
    read_blobs,
    to_display_path,
)

_BINARY_SIGNATURES = (
    b"\x89PNG\r\n\x1a\n", b"\xff\xd8\xff", b"\0\0\1\0", b"PK\3\4",
    b"\x1f\x8b\x08", b"\xfd7zXZ\0", b"\x28\xb5\x2f\xfd", b"wOFF\0", b"wOF2\0", b"\0\1\0\0",
    b"OTTO\0", b"\x7fELF", b"\0asm", b"MZ\x90\0", b"\xca\xfe\xba\xbe", b"\xcf\xfa\xed\xfe",
    b"SQLite format 3\0", b"\x93NUMPY", b"\0\0\0\x20ftyp",
)  # fmt: skip
"""The signatures of images, archives, fonts and executables.

Any other file is shown as text. A heuristic based on non-text bytes would let a candidate hide code
by putting such bytes in a comment. GIF is not listed, because a script can start with its
signature.
"""
PROMPT_DIFF_CHARS_MAX = 20_000
"""The maximum length of a diff in an agent's prompt."""
_INDEX_LINE = re.compile(rb"^index ([0-9a-f]+)\.\.([0-9a-f]+)", re.MULTILINE)


def build_patch(
    repository: Repository, base: str | None, commit: str, *, text: bool = False
) -> bytes:
    """Return the diff between two commits like `git diff`, with every byte of every text file.

    A known binary format is summarized in one line unless `text` is set.
    """
    raw = commits.run_diff_tree(repository, base, commit, "-p", "-M", "--text", "--no-color")
    if text or b"\0" not in raw:
        return raw
    parts = {part: _find_binary_blob(part) for part in split_patch_by_file(raw)}
    contents = read_blobs(repository, [blob_id for blob_id in parts.values() if blob_id])
    return b"".join(
        _omit_binary_content(part)
        if contents.get(blob, b"").startswith(_BINARY_SIGNATURES)
        else part
        for part, blob in parts.items()
    )


def split_patch_by_file(raw: bytes) -> Iterator[bytes]:
    """Yield each file's part of a patch. Content lines cannot be mistaken for a file header."""
    return filter(None, re.split(rb"(?m)^(?=diff --git )", raw))


def _find_binary_blob(part: bytes) -> str:
    """Return the blob ID for a file's part of a patch, or "" if the part contains no NUL."""
    match = _INDEX_LINE.search(part) if b"\0" in part else None
    if match is None:
        return ""
    old, new = match.groups()
    return (old if new.strip(b"0") == b"" else new).decode()


def _omit_binary_content(part: bytes) -> bytes:
    """Return a file's part of a patch with its content replaced by a one-line summary."""
    header, _, content = part.partition(b"\n@@ ")
    return header + b"\nbinary, %d bytes of difference: --text shows them\n" % len(content)


def list_changed_lines(patch: bytes) -> list[str]:
    """Return the lines of `patch` that differ, and the headers of files that change otherwise."""
    changed = []
    for part in split_patch_by_file(patch):
        header, _, hunks = part.decode(errors="backslashreplace").partition("\n@@ ")
        title, *facts = header.removesuffix("\n").split("\n")
        if facts := [fact for fact in facts if not fact.startswith(("index ", "--- ", "+++ "))]:
            changed += [title, *facts]
        previous = ""
        for row in hunks.split("\n")[1:]:
            # A backslash says that the line before it has no line break.
            if row.startswith(("+", "-")) or (row[:1] == "\\" and previous[:1] != " "):
                changed.append(row)
            previous = row
    return changed


def build_diffstat(repository: Repository, base: str | None, commit: str) -> bytes:
    """Return the size of the change per file, like `git diff --stat --summary`."""
    return commits.run_diff_tree(repository, base, commit, "--stat", "--summary", "-M", "--text")


def measure_change(repository: Repository, base: str | None, commit: str) -> tuple[int, int, int]:
    """Return the number of changed files, added lines and removed lines."""
    rows = commits.run_diff_tree(repository, base, commit, "--numstat", "-M", "--text").splitlines()
    counts = [row.split(b"\t")[:2] for row in rows]  # dashes for a binary file
    added, removed = (
        sum(int(count[side].replace(b"-", b"0")) for count in counts) for side in (0, 1)
    )
    return len(rows), added, removed


def format_change_size(repository: Repository, base: str | None, commit: str) -> str:
    """Return the size of a change as text, such as `2 files, +9 -2`."""
    files, added, removed = measure_change(repository, base, commit)
    return f"{files} file{'s' * (files != 1)}, +{added} -{removed}"


def format_diff_for_prompt(repository: Repository, before: str, after: str) -> str:
    """Return a diff for an agent's prompt, truncated if it is long, or "" if it is unreadable."""
    if after in load_removed_commits(repository.store_dir):
        return ""  # the agent would restore what a history filter has removed
    with contextlib.suppress(WaggleError):  # the agent then works without the diff
        text = commits.run_diff_tree(repository, before, after, "-p", "-M").decode(errors="replace")
        return (
            text
            if len(text) <= PROMPT_DIFF_CHARS_MAX
            else f"{text[:PROMPT_DIFF_CHARS_MAX]}\n[truncated]"
        )
    return ""


def is_same_change(repository: Repository, first: tuple[str, str], second: tuple[str, str]) -> bool:
    """Return whether two pairs of commits differ by the same lines, wherever those lines are."""
    try:
        return _read_edits(repository, *first) == _read_edits(repository, *second)
    except WaggleError:  # one of them is unreadable, so they cannot be compared
        return False


def _read_edits(repository: Repository, base: str, commit: str) -> list[bytes]:
    """Return the patch without its positions. A patch id would also ignore indentation."""
    patch = commits.run_diff_tree(repository, base, commit, "-p", "-U0", "--binary")
    return [line for line in patch.split(b"\n") if not line.startswith((b"@@ ", b"index "))]


def identify_change(repository: Repository, base: str, commit: str) -> str:
    """Return what is equal if `is_same_change` holds, or "" for an empty or unreadable change."""
    try:
        return _compute_patch_id(repository, base, commit)
    except WaggleError:  # this clone lacks one of the commits
        return ""


@lru_cache(maxsize=1024)
def _compute_patch_id(repository: Repository, base: str, commit: str) -> str:
    patch = commits.run_diff_tree(repository, base, commit, "-p", "-U0")
    output = commits.open_common_git(repository).run("patch-id", "--stable", data=patch)
    return output.decode().partition(" ")[0]


# --- Sensitive files -----------------------------------------------------------------------------
# Files that the user's own tools obey or run. The user is warned before they enter the working
# tree.
#
# A candidate's code runs only when someone runs it. These files take effect just by existing: an
# agent's hook at its next start, an editor's task when the directory is opened, CI after a push.

EXECUTABLE = "100755"


class SensitiveFileKind(Struct, frozen=True, kw_only=True):
    """A category of sensitive files."""

    description: str
    """The effect of such a file, as a phrase that follows its path."""
    globs: tuple[str, ...]
    """All-lowercase patterns match case-insensitively."""
    needs_confirmation: bool = True
    """Whether the file takes effect automatically, so that the user must confirm it first."""


CI_FILE_GLOBS = (
    ".github/workflows/**", "**/.github/actions/**", "**/action.yml", "**/action.yaml",
    "**/*.gitlab-ci.yml", "**/.gitlab-ci.yml", ".gitlab/**", ".circleci/**", ".travis.yml",
    "azure-pipelines.yml", "azure-pipelines.yaml", ".azure-pipelines/**", "bitbucket-pipelines.yml",
    ".buildkite/**", ".drone.yml", ".drone.star", ".drone.jsonnet", ".woodpecker.yml",
    ".woodpecker.yaml", ".woodpecker/**", ".forgejo/workflows/**", ".forgejo/actions/**",
    ".gitea/workflows/**", ".gitea/actions/**", ".cirrus.yml", ".cirrus.star", "appveyor.yml",
    ".appveyor.yml", "**/jenkinsfile", "**/jenkinsfile.*", "**/*.jenkinsfile", ".teamcity/**",
    ".semaphore/**", ".tekton/**", ".zuul.yaml", ".zuul.d/**", "zuul.d/**", "cloudbuild.yaml",
    "buildspec.yml",
)  # fmt: skip
SENSITIVE_FILE_KINDS = (
    SensitiveFileKind(
        description="lists programs that your coding agents start",
        globs=("**/.mcp.json", "**/mcp.json", "**/mcp_config.json"),
    ),
    SensitiveFileKind(
        description="your coding agents follow its instructions",
        globs=(
            *(glob for client in CLIENTS for glob in client.files.instruction_globs),
            "**/agents.md", "**/.agents/**",
            "**/.windsurf/**", "**/.windsurfrules", "**/.clinerules", "**/.clinerules/**",
            "**/.roo/**", "**/.roorules", "**/.continue/**", "**/.kiro/**", "**/.junie/**",
            "**/.amazonq/**", "**/.augment/**", "**/.goosehints", "**/.crush.json",
        ),
    ),
    SensitiveFileKind(
        description="your CI runs it with its secrets after a push",
        globs=CI_FILE_GLOBS,
    ),
    SensitiveFileKind(
        description="configures your editor, which may run commands from it",
        globs=(
            "**/.vscode/**", "**/*.code-workspace", "**/.idea/**", "**/.fleet/**", "**/.zed/**",
            "**/.vimrc", "**/.exrc", "**/.nvimrc", "**/.nvim.lua", "**/.dir-locals.el",
            "**/.devcontainer/**", "**/.devcontainer.json", "**/*.sublime-project",
        ),
    ),
    SensitiveFileKind(
        description="git runs it if hooks are set up",
        globs=(
            "**/.githooks/**", "**/.husky/**", "**/.pre-commit-config.yaml", "**/lefthook.yml",
            "**/.lefthook.yml", "**/.lefthook/**", "**/.overcommit.yml",
        ),
    ),
    SensitiveFileKind(
        description="configures git, including what it shows as changed",
        globs=("**/.gitattributes", ".gitmodules", "**/.gitconfig"),
        needs_confirmation=False,
    ),
    SensitiveFileKind(
        description="your shell loads it when you enter the directory",
        globs=tuple(
            glob for tool in TOOLS.values() for glob in tool.sensitive_globs.get("shell", ())
        ),
    ),
    SensitiveFileKind(
        description="configures your package manager",
        globs=tuple(
            glob for tool in TOOLS.values() for glob in tool.sensitive_globs.get("settings", ())
        ),
    ),
    SensitiveFileKind(
        description="runs when the project is installed or tested",
        globs=tuple(
            glob for tool in TOOLS.values() for glob in tool.sensitive_globs.get("code", ())
        ),
        needs_confirmation=False,
    ),
)  # fmt: skip
"""A path belongs to the first kind that matches it."""


def find_sensitive_files(
    changes: Iterable[FileChange], read_blob: Callable[[str], bytes]
) -> list[SensitiveFile]:
    """Return the changed files that the user's tools would obey or run."""
    sensitive_files = []
    for change in changes:
        if change.is_deleted or change.is_submodule:
            continue
        classification = _classify_sensitive_content(change, read_blob) or _classify_sensitive_path(
            change.path
        )
        if classification is None and change.mode == EXECUTABLE != change.old_mode:
            classification = "is now executable", False
        if classification is not None:
            sensitive_files.append(
                SensitiveFile(
                    path=to_display_path(change.path), why=classification[0], asks=classification[1]
                )
            )
    return sensitive_files


def find_sensitive_files_in_commit(
    repository: Repository, base: str | None, commit: str
) -> list[SensitiveFile]:
    """Return the files changed by `commit` that the user's tools would obey or run."""
    return find_sensitive_files(
        list_file_changes(repository, base, commit),
        lambda blob: read_blobs(repository, [blob])[blob],
    )


def _classify_sensitive_path(path: str) -> tuple[str, bool] | None:
    return next(
        (
            (kind.description, kind.needs_confirmation)
            for kind in SENSITIVE_FILE_KINDS
            if filter_protected_paths([path], kind.globs)
        ),
        None,
    )


def _classify_sensitive_content(
    change: FileChange, read_blob: Callable[[str], bytes]
) -> tuple[str, bool] | None:
    if change.mode == LINK:
        target = read_blob(change.blob).decode(errors="replace")
        resolved = posixpath.normpath(posixpath.join(posixpath.dirname(change.path), target))
        if posixpath.isabs(target) or resolved == ".." or resolved.startswith("../"):
            return f"is a symlink that points outside the repository, to {target}", True
    elif posixpath.basename(change.path) == "package.json":
        old_scripts = {} if change.is_new else _parse_package_scripts(read_blob(change.old_blob))
        if _parse_package_scripts(read_blob(change.blob)) != old_scripts:
            return "changes the scripts that your package manager runs", False
    return None


def _parse_package_scripts(text: bytes) -> object:
    """Return the scripts in a package.json. An invalid file has none, since none would run."""
    try:
        manifest = parse_nested(msgspec.json.decode, text)
    except ValueError:
        return {}
    return manifest.get("scripts") or {} if isinstance(manifest, dict) else {}
