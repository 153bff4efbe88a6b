"""Commands for files that several devices share, and the scan that other commands trigger."""
