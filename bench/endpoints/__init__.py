"""What https and a rate limit cost a batch of steps that ask hosted models."""
