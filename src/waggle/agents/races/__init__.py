"""Races: several agents on one task.

race               runs several agents on one task
orchestration      runs a race from synchronous code, until it ends or is stopped
race_status        which races are running, interrupted or unfinished
undecided          the races and questions that wait for a person
running            the agents that are running now, in races and queues
run_planning       plans the runs of a race
sampling           plans further runs until an answer leads
preflight          checks that the agents can start, and finds changes that they will not see
leader_review      has an agent grade the leading candidate
stop_requests      holds a race's lock, and serves requests to stop it or one of its runs
recipients         the agents that a message or a stop is meant for
disk_usage         the disk space that races use
event_log          stores a race's events with timestamps
timeline           builds a per-agent timeline from stored events
step_transcripts   the prompts and replies of a step
transcripts        finds, reads and follows an agent's output
feedback           sends a candidate back to its agent with review comments
revision_requests  checks those comments, and finds that agent
outdated_candidates  refuses a candidate that is out of date
resume             resumes an agent whose question was answered
open_questions     which questions this device can answer
single_attempt     executes one attempt outside a race or a worker
overview           the candidates, races and checkpoints that are in progress
offered_answers    what agents answered to a task that asks for a change
"""
