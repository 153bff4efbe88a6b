"""The cost of the list of what needs a person."""
