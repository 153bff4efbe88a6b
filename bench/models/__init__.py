"""What votes, a check and a larger model do for the chains of a real model."""
