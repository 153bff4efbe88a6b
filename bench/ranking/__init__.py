"""How often the ranking is right, measured on recorded answers of real models."""
