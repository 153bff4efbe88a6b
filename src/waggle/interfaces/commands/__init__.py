"""Commands. Each is declared once and served by every interface (CLI, MCP, API, web UI).

  operation        how a command is declared
  parameters       its arguments and options, derived from its signature
  sandbox_options  the options of the commands that run programs
  file_arguments   reads an `@FILE` argument
  registry         the module that defines each command
  context          one invocation: the caller, the directory and the space
  callers          whether a command acts for the user or for an agent
  table_lookup     finds the table in which a command with a row's id runs
  cancellable      long-running work in its own thread
  edit_upkeep      applies accepted edits to shared files after every command
  unsent_writes    whether a command's write has left this device
  named_output     supplies the devices' names to the output that people read
  local_time       shows a result's time in the reader's time zone

Each subpackage holds the commands for one subject:

  tasks, facts, members  tasks, shared knowledge and participants
  results                candidates, their reviews and their ranking
  landing                merging candidates and landing them on the target branch
  race, worker           running agents on one task or on the whole queue
  forge                  issues in, pull requests out
  shared_files           files that several devices share
  taskfile               QUEUE.md, FACTS.md and MEMBERS.md
  status                 progress, and what needs a person
  device                 this device's store, sync and diagnostics
  log, effects           the log itself; commands that run at most once

Three subpackages serve several subjects, and declare no command:

  states                 reads the states of tasks
  output                 formats results as text
  attention              observes and reports what needs a person
"""
