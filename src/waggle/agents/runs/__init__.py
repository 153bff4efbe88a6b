"""One run of one agent, from its sandbox to its submission.

attempt             runs one agent, and records the outcome
endpoint_attempt    the same for a model that is called directly
endpoint_calls      sends the requests to such a model
availability        which failure pauses an agent, and for how long
endpoint_faults     tells an outage of its server from a fault of one task
endpoint_queue      the calls that wait for it, and its outages
endpoint_pace       when it gets its next request
endpoint_connections  the connections that are kept to its server
endpoint_thread     the thread in which a process shares those
agent_run           supervises an agent's process
run_answers         finds and publishes the answer that it gave
run_context         the settings and resources that attempts share
time_limits         how long an agent and its model may take
checkpointer        takes checkpoints during a run and a final one at its end
manual_checkpoints  the checkpoints that an agent asks for
conversation        resumes its conversation and follows its output
budget_shares       the share of the budget that it holds
spending            prices what it has used, while it runs and at its end
steering            notices messages, stops and edits of its task while it runs
session_files       what a client writes only to its home directory
sessions            saves their conversations so that they can be resumed
rebases             applies an earlier change, and finds the conflicts that an agent left
launcher            builds an agent's command line and environment
schema_options      passes a question's schema to a client that has an option for it
streams             reads an agent's standard output and standard error
client_sandbox      starts one in a sandbox with those settings
sandbox_hints       what the sandbox hides from an agent that has failed in it
denied_hosts        the hosts that the network allow-list denied to a run
instructions        the instructions that clients get after the task
memory_note         what a queue's agent is told about facts and shared files
task_text           the text that agents see, and the candidates made for another
answer_budget       fits answers into a prompt, and passes the others as files
answer_copies       gives an agent its copies of those files
reports             the claims, commit message or question that an agent reports
author_reports      stores its final message, and passes that on to later work
side_commits        work that an agent left on branches or in stashes
uncaptured_files    work in a run directory that is missing from the candidate
submission          what an agent submits at the end of its run
publish             publishes work as a candidate
change_warnings     the warnings that a candidate gets for what its change contains
query               asks an agent a question and discards its changes
agent_edits         an agent's copies of shared files, and what it changes in them
edit_checkpoints    saves its unfinished edits where they can be deleted
inherited_edits     the edits that it takes over from earlier work
edit_offers         offers those edits with a candidate, and saves them once
prompt_parts        the parts of a prompt that quote other people's text
paused_agents       the agents that a limit or an error has paused
"""
