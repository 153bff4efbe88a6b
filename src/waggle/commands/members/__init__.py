"""Commands for membership (`heartbeat`) and for deciding whose logs are accepted (`trust`)."""
