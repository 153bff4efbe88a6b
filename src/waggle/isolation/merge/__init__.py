"""Merges of git trees for the merge queue.

tree_merge   applies candidates to a commit, one after another
authorship   whether candidates or people added some lines
insertions   whether two insertions at one place can both be kept
kept_insertions  the identity and the lines of the insertions that a merge has kept
three_way    the three-way merge of two trees
tree_diff    the differences between two trees
tree_reader  cached lookups of paths in trees
"""
