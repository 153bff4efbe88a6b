"""How often the ranking is right, measured on recorded patches and programs of real models."""
