"""Commands that combine candidates and land the integration branch."""
