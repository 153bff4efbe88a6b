"""Running coding agents: races, single attempts, and turning their work into candidates.

race                 runs several agents on one task
orchestration        runs a race from synchronous code, until it ends or is stopped
race_status          which races are running, interrupted or unfinished
hidden_tests         tests that agents cannot see
run_planning         plans the runs of a race
stop_requests        requests from other processes to stop a race or a run
attempt              runs one agent
run_context          the settings and resources that attempts share
conversation         resumes its conversation and follows its output
launcher             builds an agent's command line and environment
instructions         the instructions that clients get after the task
prompts              stores prompts of any length
clients              presets for well-known coding agents
allowed_commands     the commands that they may run without a sandbox
refusals             the tool calls that they refused to run
client_config        the user's settings for them, and what those refer to
change_warnings      the warnings that a candidate gets for what its change contains
denied_hosts         the hosts that the network allow-list denied to a run
client_sandbox       starts one in a sandbox with those settings
credentials          gives runs their logins and keeps those valid
login_files          the content of login files
keychain             reads a login from the macOS Keychain
login_refresh        has a client refresh the user's own login
sessions             saves their conversations so that they can be resumed
acp                  agents that use the Agent Client Protocol (ACP)
acp_client           the program that drives an ACP agent
acp_events           parses that program's output
call_function        runs a Python function as an agent
transcript_parser    parses a client's output
client_events        the JSON events of each known client
client_errors        classifies a client's errors
reset_times          when a usage limit ends
usage_meter          adds up a run's tokens and cost
session_files        what a client writes only to its home directory
transcript_render    formats a transcript for people
self_reported_tests  test counts as an agent reports them
final_message        collects an agent's final message
reports              the claims, commit message or question that an agent reports
events               progress events
event_log            stores those events with timestamps
timeline             builds a per-agent timeline from stored events
checkpointer         takes checkpoints during a run and a final one at its end
uncaptured_files     work in a run directory that is missing from the candidate
side_commits         work that an agent left on branches or in stashes
submission           what an agent submits at the end of its run
publish              publishes work as a candidate
task_changes         separates one task's changes from those of other tasks
judging              the one function that judges a commit as a candidate for a task
feedback             sends a candidate back to its agent with review comments
resume               resumes an agent whose question was answered
query                asks an agent a question and discards its changes
judge                asks an agent which of several values is correct
reviewer             asks an agent whether a candidate solves its task
instruction_files    files in a candidate that a reviewer must not obey
disk_usage           the disk space that races use
"""
