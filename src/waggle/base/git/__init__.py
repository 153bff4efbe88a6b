"""Access to the git repository that contains a store, and to its remotes.

locate          find the repository of a path without running git
table_dirs      where the repositories of tables are
repo            the interface for objects and refs
libgit2         its on-disk implementation
subprocess_git  run the git executable, unless one of the next three has the answer
ref_files       read refs from their files
object_files    read small objects from their files
config_cache    keep git's configuration until its files change
hook_config     switch hooks off, and read those in the configuration
lookups         look up objects, paths and submodules
private_refs    refs that are never pushed
removed_commits commits that a history filter has removed
permissions     apply core.sharedRepository
pack            write packfiles
trees           build trees for commits that differ little
scratch         run git's merge in a temporary repository
fsck            find files that git would reject
remote          choose the remotes to sync with, and cache their refs
small_packs     combine the small packs that fetches leave behind
loose_objects   pack loose objects
transport       fetch and push
local_listings  reuse the listing of a remote on this machine
remote_errors   classify fetch and push failures and suggest a fix
refusals        recognize the rule by which a host refused a push
host_messages   extract what a host has printed during a push
commit_objects  encode commits
revisions       resolve the revisions that a user names
space_repositories  the repository that has a space or a table
"""
