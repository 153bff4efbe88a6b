"""The coding clients that waggle knows: their commands, output and errors.

acp                  agents that use the Agent Client Protocol (ACP)
acp_events           parses that program's output
allowed_commands     the commands that they may run without a sandbox
client_errors        classifies a client's errors
client_events        the JSON events of each known client
clients              presets for well-known coding agents
refusals             the tool calls that they refused to run
reset_times          when a usage limit ends
session_files        what a client writes only to its home directory
transcript_parser    parses a client's output
transcript_render    formats a transcript for people
usage_meter          adds up a run's tokens and cost
final_message        collects an agent's final message
self_reported_tests  test counts as an agent reports them
"""
