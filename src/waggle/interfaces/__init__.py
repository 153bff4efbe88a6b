"""What users call. Only this package reads the clock or draws random numbers.

commands      every command, declared once for all interfaces
cli           the command line
api           the Python API
mcp           the MCP server
web           the web UI
broker        runs commands on behalf of sandboxed agents
diagnostics   the checks of `waggle doctor`
demo          the projects and agents of `waggle demo`
registry      the folds and extensions with which a space is opened
declarations  their generated description
system        the clock, randomness, the working directory and standard output
space_handle  a store that stays open between calls
compat        released names that were replaced
"""
