"""The text that the commands of several subjects print. It declares no command.

verdict_text          verdicts, findings and requests for input
briefing_lines        an author's report and a review
change_rows           the list of changes, the riskiest first
answer_text           the answers to a task
offered_answers       what agents answered to a task that asks for a change
queue_summary         the queue's part of `status`
denied_access         the hosts that a queue's agents were denied
notice_text           tasks on hold, and other targets
untrusted_candidates  candidates that do not land because their device is not trusted
goal_text             how each goal stands
routine_text          the recent periods of each routine, and its next one
table_status          each table as one line, and the sentences about its scores
spot_check_text       what a person's checks of random rows show
agent_text            an agent that has joined
last_sync             when this device last synced
"""
