"""Sandboxes: a run's worktree replaces the repository, and only tools are visible beyond it.

base                the interface that every backend implements
policy              what the programs in a sandbox may access
backend             selects the backend, and proves that it works on this machine
refusal             refuses to start programs if it does not
forge_tokens        keeps a forge's tokens out of sandboxes
canary              the program with which a backend proves itself
tool_trials         the short programs with which `doctor` tries Python and Node.js in it
container           the mode in which the container around waggle is the boundary
bubblewrap_support  the ways to start bubblewrap, and why it may fail
bubblewrap          the Linux sandbox, built from `mounts` and `host_tools`
seatbelt            the macOS sandbox, on top of copies
seatbelt_profile    the rules that it gives to sandbox-exec
apple_tools         keeps Apple's own tools out of /var/folders
object_snapshot     the user's git objects, without other candidates
mounts              the mount table, and the untracked files provided to a run
overlays            mounts its overlays, in which the machine's sockets do not work
system_mounts       the system's directories in that table
bazel               Bazel's output roots, and the downloads in them that a run gets
host_tools          the tools and caches that a sandbox exposes, as `catalog/tools.py` declares them
host_settings       the settings of those tools, with credentials only for the setup command
variables           the environment variables that a program gets
project_variables   adds those of the project's `[env]` table, inside the sandbox
secret_files        finds the project's ignored `.env` files and keys
secret_masks        gives runs masked `.env` files in their place, and no keys
env_masking         the rule for which values of such a file stay
placeholders        the made-up values that replace the others
redaction           removes credentials from the text of settings
scrubbing           overwrites the credentials that a setup command left behind
withheld            what a sandbox withholds, and which of it may explain a failure
access_advice       writes all advice that widens a sandbox, and never offers a way out of it
landlock            a launcher that applies Landlock restrictions
network/            the network allow-list and its proxy
service_spec        the `[services]` and `[try]` tables, and the error that a service raises
services/           the databases and other servers that every program gets for itself
ports               forwards selected ports into a sandbox without network access
copies              runs programs in copies, for every backend but bubblewrap
run_copies          gives such a run its copies of ignored files and environments
cloning             copies files, as clones where the file system has them
file_trees          lists and searches directory trees
relocation          makes the paths and symlinks in a copy lead to the copy
spare_copies        passes a large copy on from one test run to the next
scratch_dir         holds the copies that no run needs, and removes them in the background
temp_dirs           gives such a run a TMPDIR that is short enough for sockets
search_paths        redirects PATH and similar variables that lead to the original by symlinks
outside_installs    finds environments and settings that would test the original
python_redirect     makes Python import such a copy instead of the original
process             starts agents and tests, and stops them with all their descendants
strays              finds the descendants that detached themselves
capped_log          a size-limited file for their output
split_output        keeps their standard output apart, and copies both streams to that file
ignored_files       the git-ignored files that they create
build_output        which of those files need no warning
symlinks            symlinks that lead from the user's working tree to something a run needs
"""
