"""Parsing and rendering what clients print.

transcript_parser    reads output in the `OutputFormat` that a client declares
transcript_render    formats a transcript for people
events               helpers for the parsers of JSON events
acp_events           parses the output of `acp_client`
client_errors        classifies a client's errors
reset_times          when a usage limit ends
refusals             the tool calls that a client refused to run
token_counts         the kinds of tokens that have different prices
usage_meter          adds up a run's tokens and cost
reply                reads what a model replied, and selects the message that counts
erasures             applies a terminal's erasures to a reply
reasoning            removes a model's reasoning from it
final_message        finds the marked parts of an agent's final message
answer_text          reads an answer or votes from it
answer_reader        turns any agent's reply to a question into the text that is stored
self_reported_tests  test counts as an agent reports them
"""
