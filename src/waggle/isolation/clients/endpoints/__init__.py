"""Models that are called through the chat-completions API. Everything here is pure.

spec       the providers, and the options of `openai:MODEL` and `ollama:MODEL`
requests   where a request goes, with which key, and what it contains
replies    whether a response counts as an answer, and otherwise why not
"""
