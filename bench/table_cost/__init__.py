"""What a row of a table costs, beside a hand-written loop and the `openai` SDK."""
