"""Commands that show, commit and verify the log."""
