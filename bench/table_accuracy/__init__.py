"""How often the rows of a table are right: on recorded answers, and with real models."""
