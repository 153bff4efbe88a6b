"""An agent's copies of the answers that do not fit into its prompt.

An agent cannot see the store, so its prompt names the copies instead. The caller lists the files
to copy. A prompt is never searched for them, since agents write parts of it.
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence

from waggle.base.utils.files import read_file, translate_write_errors
from waggle.isolation.sandbox.base import Sandbox
from waggle.isolation.worktree import agent_home, run_dirs


def copy_files_into_run(
    sandbox: Sandbox, tree: run_dirs.Worktree, files: Sequence[str], directory: str = ""
) -> dict[str, str]:
    """Copy `files` below `directory` in `tree`, and return where its agent sees each of them."""
    # Some clients refuse to read files outside their working directory.
    copies_dir = os.path.normpath(os.path.join(directory, run_dirs.ANSWER_COPIES_DIR))
    copies = {}
    for path in files:
        name = os.path.join(copies_dir, os.path.basename(path))
        copy = os.path.join(tree.tree, name)
        with translate_write_errors(copy):
            run_dirs.exclude_paths(tree, [name], fresh=False)  # it is not the agent's work
            # The agent may have been here before, so no symlink is followed.
            agent_home.replace_file(tree.tree, name, read_file(path), 0o400)
        copies[path] = sandbox.to_sandbox_path(tree, copy)
    return copies


def refer_to_copies(prompt: str, copies: Mapping[str, str]) -> str:
    """Return `prompt` with the path of each file replaced by that of its copy."""
    for path, copy in copies.items():
        prompt = prompt.replace(path, copy)
    return prompt
