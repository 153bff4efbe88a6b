"""The git repository that a store lives in, and the hosts that it is exchanged with.

locate    the repository that a path belongs to, found without starting git
repo      objects and refs, as waggle needs them; real: on the disk; private: refs that stay here
pack      many objects in one file; trees: those of commits that differ little
scratch   git's merge in a temporary repository; fsck: files that git would refuse
program   the git program
remote    which places logs are exchanged with, and what was seen there
host      one fetch, one push; trouble: what went wrong there, and what helps
"""
