"""Install the files that make coding agents use waggle, and remove them without a trace.

  managed_blocks  waggle's content in a user's file: marked lines, a TOML table or a whole file
  jsonc           the same for JSON with comments
  json5           the same for JSON5, which also has bare keys and single quotes
  skill           the text for agents: a short note in their instructions, and a skill
  draft_prompt    the prompt for the agent that drafts .waggle.toml
  installer       edits the files that a client declares; plans all changes before making any
  claude_memory   find Claude Code's memory, and point a run at its copy
  shared_excludes hide shared files from git

Edits are pure functions on text. For every text without the block, `remove(add(text)) == text`.
"""
