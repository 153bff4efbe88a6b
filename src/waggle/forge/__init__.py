"""The bridge to GitHub, GitLab and Gitea: issues become tasks, and candidates pull requests.

model.py           issues, pull requests, checks and reviews as plain values
driver.py          the interface that every forge implements
traits.py          what the shared code needs to know about a kind of forge
errors.py          the ways in which a request to a forge fails
http.py            the HTTP client that the drivers share
http_cache.py      responses and rate limits that are remembered between processes
http_transport.py  single HTTP exchanges, with the user's proxy and CA settings
rate_limit.py      decides when the next request may be sent (pure)
pacer.py           what a round does while the forge limits its requests
tokens.py          finds the user's token for a host
detect.py          derives the forge and the repository from a remote's URL
factory.py         opens the driver for a repository
drivers/           one driver for each forge
reconciler.py      one round: observe, plan and apply each stage
round.py           what the stages of a round share
actions.py         plans, failures and the actions that the stages share
findings.py        turns a round's plans and failures into what waits for a person
failure_text.py    words what a round could not do
lease.py           lets one device at a time write to the forge
untrusted_text.py  cleans the forge's text, and keeps posted text inert
repository_stage.py  tells this repository's tasks and pull requests from those of others
issue_stage.py     observes the issues
issue_facts.py     what was observed about an issue and its task, as plain values
issue_text.py      decides whether an issue's text may reach an agent, and builds the prompt
issue_plan.py      plans the changes to tasks
issue_comments.py  plans the comments on issues, and the answers to questions
pull_stage.py      observes the branches and their pull requests
pull_model.py      what was observed about them, as plain values
pull_conversation.py  reads their reviews and comments
pull_offers.py     what the merge queue offers for each branch, and its commit status
pull_planner.py    plans pushes, pull requests and their records
pull_actions.py    the actions on branches and pull requests
pull_commits.py    builds, recognizes and pushes their commits
pull_description.py  their titles and texts
pull_notices.py    the comments about them
feedback.py        plans feedback from failing CI and reviews, up to a cap
feedback_text.py   cleans CI logs and review comments
log_excerpt.py     chooses the lines of a log that explain a failure
hook_output.py     quotes the output of hooks in comments
config.py          the [forge] settings on the target branch and in the working tree
connection.py      opens the driver for those settings
setup.py           completes the settings and creates the labels, for `forge init`
round_hooks.py     a round's options, and the hooks and signing for its commits
"""
