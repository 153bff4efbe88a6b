"""Commands that summarize the current state: `status` for people and `prime` for agents."""
