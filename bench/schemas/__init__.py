"""Count the schemas from Pydantic and Zod that waggle applies as those libraries do."""
