"""The MCP server, a thin interface to the commands in `waggle.interfaces.commands`.

server     the `waggle mcp` command
stdio      the transport on stdin and stdout
protocol   JSON-RPC requests and responses
limits     the limits on the size and nesting of a message
tools      the list of tools and the instructions for agents
dispatch   validates the arguments of a tool call and runs its command
"""

BUG_REPORT_HINT = "Please report this bug and include the server's stderr output."
