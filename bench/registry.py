"""The names of the benchmarks."""

BENCHMARKS = {
    "speed": ("speed", "the cost of commands, appends and a large log"),
    "first-run": ("first_run", "the cost of the demo and of --help, and what `make demo` installs"),
    "pace": ("pace", "what waggle adds to a task, beside a plain script"),
    "workers": ("workers", "how fast workers react on several devices, and what they cost"),
    "decide": ("decide", "the cost and the accuracy of steps that are decided by counting"),
    "models": ("models", "what votes, a check and a larger model do for a real model's chains"),
    "table-accuracy": ("table_accuracy", "the accuracy of a table, on recorded answers"),
    "table-models": ("table_accuracy.models", "a table that two real small models label"),
    "schemas": ("schemas", "schemas from Pydantic and Zod, against the verdicts of both"),
    "endpoints": ("endpoints", "what https and a rate limit cost a batch of steps"),
    "table-cost": ("table_cost", "a row of a table, beside a hand-written loop and the SDK"),
    "routine-cost": ("routine_cost", "a period of a routine, at first and after 2,000 others"),
    "fleet": ("fleet", "many workers on one git remote, in simulation"),
    "sandbox": ("sandbox", "the cost of starting a run in each sandbox backend"),
    "services": ("services", "the cost and the isolation of a PostgreSQL server for every run"),
    "forge": ("forge", "API requests to GitHub and GitLab, when idle and for each task"),
    "coordination": ("coordination", "per-device logs compared with a coordinator"),
    "applications": ("applications", "steps of CI that are lost in public applications"),
    "cheats": ("cheats", "attempts to pass the tests without doing the task"),
    "agreement": ("ranking.agreement", "the choice and the review order, on recorded patches"),
    "question": ("ranking.question", "the value of one tie-break"),
    "clients": ("clients", "real coding clients against a scripted model"),
    "shared-files": ("shared_files", "lines lost when several programs edit one file"),
    "file-traces": ("file_traces", "seeded edits of a shared file, beside git's merge and a CRDT"),
}
"""The module and the description of each benchmark, by name."""
