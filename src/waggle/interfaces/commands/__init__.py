"""Commands. Each is declared once and served by every interface (CLI, MCP, API, web UI).

  operation        how a command is declared
  context          one invocation: the caller, the directory and the space
  cancellable      long-running work in its own thread
  repositories     the repository that it uses
  candidate_names  the candidate that an agent's name stands for
  file_arguments   reads an `@FILE` argument
  idempotency      decides whether a repeated key asks for the same write
  registry         the module that defines each command
  edit_upkeep      applies accepted edits to shared files after every command
  task_stage       decides the one state of a task that every view shows
  stage_reader     gathers the facts for it
  queue_notices    tasks on hold, other targets and older devices
  queue_summary    the queue's part of `status`
  unreviewed_changes    the changes in it that no reviewer has seen
  untrusted_candidates  explains that candidates from untrusted devices do not land
  agent_status     the agents that have joined, and whether they are alive
  paused_agents    the agents that a limit or an error has paused
  effect_doubts    the effects whose outcome is unknown
  effect_status    what the tasks that are effects wait for
  goal_status      how each goal stands
  goal_trial       runs a goal's test when a person sets it
  routine_status   the recent periods of each routine, and its next one
  effect_answers   the answers that the approval of an effect covers
  last_sync        when this device last synced, for the views of other devices
  named_output     supplies the devices' names to the output that people read
  queue_state      the states that the queue gives its tasks
  status_refresh   rebuilds the queue's branches after a decision
  shared_attempts  exchanges logs for a task that several devices attempt
  answers          collects the answers to a task
  question_state   whether questions are finished or on hold, from the core alone
  answer_status    the latest answers, and those since a worker started
  answer_text      their result type, and its text
  answer_checks    runs a question's check outside a race or a worker
  chain_status     each chain of `decide` as one line
  table_lookup     finds tables, and the one that a row's id belongs to
  table_status     each table as one line, and the sentences about its scores
  verdict_text     formats verdicts and questions as text
  offered_answers  what agents answered to a task that asks for a change
  briefing_lines   formats an author's report and a review
  change_rows      the list of changes, the riskiest first
  forge_links      each task's issue and pull request
  sandbox_options  the options of the commands that run programs
  task_tests       compares a task's candidates after a test run

Each subpackage holds the commands for one subject:

  tasks, facts, members  tasks, shared knowledge and participants
  results                candidates, their reviews and their ranking
  landing                merging candidates and landing them on the target branch
  race, worker           running agents on one task or on the whole queue
  forge                  issues in, pull requests out
  shared_files           files that several devices share
  taskfile               QUEUE.md, FACTS.md and MEMBERS.md
  attention              the list of what needs a person; it has no command of its own
  status                 progress, and that list
  device                 this device's store, sync and diagnostics
  log, effects           the log itself; commands that run at most once
"""
