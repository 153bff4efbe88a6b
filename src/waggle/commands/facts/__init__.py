"""Commands for facts, individually and as files."""
