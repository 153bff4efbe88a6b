"""Races: several agents on one task.

race           runs several agents on one task
orchestration  runs a race from synchronous code, until it ends or is stopped
race_status    which races are running, interrupted or unfinished
running        the agents that are running now, in races and queues
run_planning   plans the runs of a race
stop_requests  holds a race's lock, and serves requests to stop it or one of its runs
recipients     the agents that a message or a stop is meant for
disk_usage     the disk space that races use
event_log      stores those events with timestamps
timeline       builds a per-agent timeline from stored events
transcripts    finds, reads and follows an agent's output
feedback       sends a candidate back to its agent with review comments
resume         resumes an agent whose question was answered
single_attempt  executes one attempt outside a race or a worker
"""
