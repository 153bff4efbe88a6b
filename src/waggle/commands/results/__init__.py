"""Commands that publish, test, vote on, rank, approve and apply candidates."""
