"""One implementation of `ForgeDriver` for each forge.

base              what all drivers have in common
gitea             the driver for Gitea and Forgejo
gitea_history     whether the body of an issue was edited after a given time
gitea_schema      the parts of Gitea's responses that waggle reads
github            the driver for GitHub
github_checks     commit statuses, check runs and workflow runs
github_graphql    what only GitHub's GraphQL API offers
github_types      the parts of GitHub's responses that waggle reads
gitlab            the driver for GitLab
gitlab_notes      derives reviews and edits from system notes
gitlab_pipelines  pipelines as checks, and commit statuses
gitlab_responses  the parts of GitLab's responses that waggle reads
gitlab_text       keeps GitLab from acting on the text that waggle posts
"""
