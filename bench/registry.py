"""The names of the benchmarks."""

BENCHMARKS = {
    "speed": ("speed", "the cost of commands, appends and a large log"),
    "pace": ("pace", "what waggle adds to a task, beside a plain script"),
    "workers": ("workers", "how fast workers react on several devices, and what they cost"),
    "decide": ("decide", "the cost and the accuracy of steps that are decided by counting"),
    "models": ("models", "what votes, a check and a larger model do for a real model's chains"),
    "fleet": ("fleet", "many short-lived workers on one git remote"),
    "steering": ("steering", "the delay until a running agent has a message"),
    "sandbox": ("sandbox", "the cost of each sandbox backend, also with a large node_modules"),
    "services": ("services", "the cost and the isolation of a PostgreSQL server for every run"),
    "forge": ("forge", "API requests to GitHub, GitLab and Gitea, when idle and for each task"),
    "coordination": ("coordination", "per-device logs compared with a coordinator"),
    "replay": ("replay", "replay the commits of a clone through `waggle work`"),
    "replay-table": ("replay.table", "turn the result files of `replay` into its page"),
    "pairs": ("replay.pairs", "race real commits against wrong variants of themselves"),
    "applications": ("applications", "steps of CI that are lost in public applications"),
    "cheats": ("cheats", "attempts to pass the tests without doing the task"),
    "ranking": ("ranking", "the vote weighting, compared with other methods"),
    "agreement": ("ranking.agreement", "the choice and the review order, on recorded patches"),
    "question": ("ranking.question", "the value of one tie-breaking question"),
    "comparison-cpu": ("ranking.cpu", "the CPU time of comparing the candidates of a race"),
    "projects": ("projects", "races in third-party projects, without configuration"),
    "clients": ("clients", "real coding clients against a scripted model"),
    "shared-files": ("shared_files", "lines lost when several programs edit one file"),
    "file-traces": ("file_traces", "seeded edits of a shared file, beside git's merge and a CRDT"),
}
"""The module and the description of each benchmark, by name."""
