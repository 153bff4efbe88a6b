"""What every other package uses. It knows nothing of logs or agents.

actions       what a person can do about something, as data
errors        the error types, and their exit statuses
unexpected    turns an uncaught exception into one of those errors
utils         general helpers
git           access to the repository and its remotes
secretscan    detects secrets in text
shared_types  plain types that both the interfaces and the coding product use
"""
