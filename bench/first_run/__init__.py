"""What a newcomer waits for: the demo, its installation and `--help`."""
