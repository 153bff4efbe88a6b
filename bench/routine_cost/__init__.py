"""What a period of a routine costs, at first and after many periods."""
