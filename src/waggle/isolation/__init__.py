"""Where and how a program runs.

sandbox     runs processes in a sandbox, with a network allow-list and the project's services
worktree    the directories that agents work in, and applying their changes to yours
merge       diffs and merges git trees
clients     one module for each coding client, and the requests and replies of plain models
onboarding  adds and removes the clients' configuration in the user's files
catalog     one declaration for each package manager and each forge
extensions  what this package adds to the core
"""
