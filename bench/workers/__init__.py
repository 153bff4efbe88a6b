"""How fast workers react, and what they cost."""
