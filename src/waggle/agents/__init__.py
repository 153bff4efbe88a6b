"""Agents at work: the race, and each one's attempt.

race         several agents on one task; joining: who they are; signals: what others ask
attempt      one of them; events: what is told of it
submission   what an agent hands in at the end of its run
final_message  its last message, whole; reports: the claims, commit message or question in it
instructions what clients are told after the task; launching: their command line and environment
resuming     an agent whose question was answered
task_verdicts  verdicts for candidates of a task with its own tests
noting       that, kept with its time; lanes: how a race went, by agent
claimed      how many tests pass, as an agent says
remarked     a result that goes back to its agent; conversations: what a client remembers of them
clients      the usual coding agents; transcript: what they print; logins: what they need
acp          agents of the Agent Client Protocol; speak_acp: speaks it; acp_events: what that prints
retelling    a transcript as a person reads it
keeping      checkpoints, and always one more look at the end
leftover     what a folder holds and no result has; branches: what was put aside in git
publish      work becomes a candidate; own_part: without what is another task's
answering    an agent that is asked something and changes nothing; judging: which value is right;
             reviewing: whether a candidate does its task; instruction_files: what it must not obey
remains      what races leave on this disk
prompts      prompts of any length; call_function: a Python function as an agent
"""
