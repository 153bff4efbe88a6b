"""Commands for queue runs: planning, running, pausing, feedback, costs and the summary."""
