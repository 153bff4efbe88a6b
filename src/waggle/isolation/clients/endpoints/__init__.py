"""Models that are called through the chat-completions API. Everything here is pure.

spec              the providers, and the options of `PROVIDER:MODEL`
requests          where a request goes, with which key, and what it contains
replies           whether a response counts as an answer, and otherwise why not
error_responses   reads the error in a response, and explains it
token_usage       the tokens of a response, and their cost
"""
