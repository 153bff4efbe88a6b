"""An Agent Client Protocol (ACP) client: `python PATH/acp_client -- COMMAND < PROMPT`.

This program starts the agent, sends it the prompt, answers its requests, and prints its messages
and tool calls as one JSON object per line, which `acp_events` parses. When told to terminate, it
first cancels the turn. It is not a security boundary; the sandbox is.

It runs in the agent's sandbox, which may contain only this directory. Its modules therefore import
nothing but the standard library and, with relative imports, each other.

cli         the command line and the agent's process
turn        opens a session and runs one turn
connection  the JSON-RPC connection
tool_calls  tool calls and permissions
protocol    limits, errors, access to JSON fields, and output

The protocol: https://agentclientprotocol.com/protocol/v1/overview
"""
