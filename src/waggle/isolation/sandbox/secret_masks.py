"""Give runs masked `.env` files in place of the user's, and none of the user's ignored keys."""

from __future__ import annotations

import os
import stat
from collections.abc import Collection, Iterator, Sequence

from msgspec import structs

from waggle.base.git.locate import Repository
from waggle.base.utils.files import read_file, translate_write_errors, write_file
from waggle.base.utils.text import format_truncated_list, sanitize_line
from waggle.isolation.sandbox import forge_tokens, mounts
from waggle.isolation.sandbox.access_advice import Grant, advise_access, advise_standing_access
from waggle.isolation.sandbox.env_masking import MaskedText, mask_env_text
from waggle.isolation.sandbox.file_trees import UNAVAILABLE
from waggle.isolation.sandbox.host_tools import is_within
from waggle.isolation.sandbox.mounts import Provisions
from waggle.isolation.sandbox.policy import SandboxPolicy
from waggle.isolation.sandbox.secret_files import SecretFile, find_secret_files
from waggle.isolation.worktree import provided_files
from waggle.isolation.worktree.run_dirs import TreeGit, Worktree

NAMED_MAX = 40
"""The most variables, and the most files, that a message names."""


class SecretMasks:
    """Masks the secret files of one repository, for every policy of one sandbox."""

    def __init__(self, repository: Repository) -> None:
        self._repository = repository
        self._found: list[SecretFile] | None = None

    def _list_files(self, *, searches_again: bool = False) -> list[SecretFile]:
        """Return the secret files. Each new run searches, since a worker can stay for weeks."""
        if searches_again or self._found is None:
            self._found = find_secret_files(self._repository)
        return self._found

    def list_originals(self, policy: SandboxPolicy) -> list[str]:
        """Return the user's files that runs must not reach by any path."""
        return [file.original for file in _select_withheld(self._list_files(), policy)]

    def compute_key(self, policy: SandboxPolicy) -> tuple[str, ...]:
        """Return a value that differs between policies under which runs get different secrets."""
        files = self._list_files()
        if not files:
            return ()
        withheld = _select_withheld(files, policy)
        granted_keys = [file.path for file in files if file not in withheld]
        return ("masked", *sorted(_list_granted_names(policy)), *granted_keys)

    def require_same_masks(self, tree: Worktree, policy: SandboxPolicy) -> None:
        """Raise SandboxChangedError if the provisioned `tree` was given other secrets."""
        provisions = mounts.read_provisions(tree) or Provisions()
        if self._list_files(searches_again=True) and provisions.masks_key != self.compute_key(
            policy
        ):
            raise mounts.SandboxChangedError(
                "environment",
                "this run started with other access to your ignored .env files and keys",
                "Resume it with the same options. The agents' work so far is kept.",
            )

    def mask_files(
        self, tree: Worktree, provisions: Provisions, policy: SandboxPolicy
    ) -> Provisions:
        """Replace the secret files that `provisions` gives to `tree`, in which nothing has run."""
        # A layered run must be cheap, and gets the files that its lower checkout got.
        files = _select_withheld(self._list_files(searches_again=provisions.lower is None), policy)
        if files:  # the run's commit can have a file of the same name
            rows = TreeGit(self._repository, tree).run("ls-files", "-z").split(b"\0")
            tracked = set(map(os.fsdecode, rows))
            files = [file for file in files if file.path not in tracked]
        paths = tuple(file.path for file in files)
        files = [file for file in files if not _has_setups_version(provisions, file.path)]
        # Such a file is mounted only if other copies have used up the budget. Its mask is a copy.
        unmounted = tuple(file.path for file in files if file.path in provisions.mounts)
        provisions = structs.replace(
            provisions,
            mounts=tuple(path for path in provisions.mounts if path not in unmounted),
            copied=(*provisions.copied, *unmounted),
            replaced=(*provisions.replaced, *(() if provisions.prepared else unmounted)),
            secrets=paths,
            masks_key=self.compute_key(policy),
        )
        for file in files:
            _replace_file(tree, provisions, file, _list_granted_names(policy))
        provided_files.keep_out_of_candidates(tree.run_dir, paths)
        return provisions

    def list_withheld(self, policy: SandboxPolicy) -> tuple[list[str], list[str]]:
        """Return the variables that have placeholders in runs, and the key files that they lack."""
        files = _select_withheld(self._list_files(), policy)
        texts = _iter_masked_texts(files, _list_granted_names(policy))
        variables = dict.fromkeys(name for text in texts for name in text.masked_names)
        return list(variables), [file.path for file in files if file.kind == "key"]

    def describe(self, policy: SandboxPolicy, *, has_options: bool = True) -> str:
        """Return what runs lack and how to grant it, for a command that has failed; or ""."""
        masked, keys = self.list_withheld(policy)
        sentences, needs = [], []
        if masked:
            names = format_truncated_list(masked, NAMED_MAX)
            sentences.append(
                "The failure may be due to the sandbox, where your ignored .env files have "
                f"placeholders in place of these values: {sanitize_line(names, 2000)}."
            )
            needs.append(Grant("variable"))
        if keys:
            names = format_truncated_list(list(map(sanitize_line, keys)), NAMED_MAX)
            sentences.append(f"The sandbox hides these ignored key files: {names}.")
            needs.append(Grant("read"))
        if not needs:
            return ""
        # The options are left open, because advice that is followed literally must not grant all.
        lead = "To let tests and agents read one that they need,"
        if has_options:
            advice = advise_access(f"{lead} add", *needs)
        else:
            kinds = (need.kind for need in needs)
            advice = advise_standing_access(f"{lead} set the environment variable", *kinds)
        return " ".join((*sentences, advice))


def list_env_file_names(repository: Repository) -> set[str]:
    """Return the variables that the ignored `.env` files of `repository` set."""
    texts = _iter_masked_texts(find_secret_files(repository), ())
    return {name for text in texts for name in text.names}


def _select_withheld(files: Sequence[SecretFile], policy: SandboxPolicy) -> list[SecretFile]:
    """Return `files` without the keys that the user has granted, each by its own path."""
    granted = set(map(os.path.realpath, (*policy.readable, *policy.writable)))
    return [file for file in files if file.kind == "env" or file.original not in granted]


def _list_granted_names(policy: SandboxPolicy) -> set[str]:
    withheld = forge_tokens.TOKEN_VARIABLES if policy.withholds_forge_tokens else ()
    return {name for name in policy.variables if name not in withheld}


def _iter_masked_texts(
    files: Sequence[SecretFile], granted: Collection[str]
) -> Iterator[MaskedText]:
    for file in files:
        if masked := _read_masked(file, granted):
            yield masked


def _read_masked(file: SecretFile, granted: Collection[str]) -> MaskedText | None:
    """Return what runs see of `file`, or None if they must not find it."""
    if file.kind == "key":
        return None
    try:
        return mask_env_text(read_file(file.original).decode(errors="surrogateescape"), granted)
    except UNAVAILABLE:  # the user's own programs cannot read it either
        return None


def _has_setups_version(provisions: Provisions, path: str) -> bool:
    """Return whether a run gets `path` from its setup, which had masks and may have edited them."""
    if provisions.prepared is None:
        return False
    if layer := _find_overlay_path(provisions.prepared, provisions, path):
        return provisions.hides_user_version(path) or os.path.lexists(os.path.join(*layer))
    return provisions.hides_user_version(path)


def _find_overlay_path(tree: Worktree, provisions: Provisions, path: str) -> tuple[str, str] | None:
    """Return the upper layer of the overlay that shows `path`, if any, and the path within it."""
    if is_within(path, provisions.mounts):
        return mounts.get_overlay_upper_dir(tree, "tree"), path
    for link in provisions.links:
        if is_within(path, [link]):
            upper = mounts.get_overlay_upper_dir(tree, mounts.name_link_overlay(link))
            return upper, os.path.relpath(path, link)
    return None


def _replace_file(
    tree: Worktree, provisions: Provisions, file: SecretFile, granted: Collection[str]
) -> None:
    overlay = _find_overlay_path(tree, provisions, file.path)
    root, path = overlay or (tree.tree, file.path)
    target = os.path.join(os.path.realpath(root), path)
    directory = os.path.dirname(target)
    if os.path.realpath(directory) != directory or os.path.isdir(target):
        return  # the commit has something else there, and its symlink could lead to the original
    if not (overlay or os.path.isdir(directory)):
        return  # the run does not get this directory
    masked = _read_masked(file, granted)
    with translate_write_errors(target):
        os.makedirs(directory, exist_ok=True)
        if os.path.lexists(target):
            os.chmod(directory, os.stat(directory).st_mode | stat.S_IWUSR)
            os.remove(target)  # writing would follow a symlink
        if masked is not None:
            write_file(target, masked.text.encode(errors="surrogateescape"))
            status = os.stat(file.original)
            os.chmod(target, stat.S_IMODE(status.st_mode))
            os.utime(target, ns=(status.st_atime_ns, status.st_mtime_ns))  # builds compare it
        elif overlay:
            os.mknod(target, stat.S_IFCHR, os.makedev(0, 0))  # an overlay's mark of a deleted file
