"""The real coding clients, run against a scripted model (`python -m bench clients`)."""
