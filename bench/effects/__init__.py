"""A benchmark that checks that effects run at most once while processes are killed."""
