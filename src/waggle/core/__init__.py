"""The log and the three levels of consistency. It works without the packages above it.

log         each device's signed, append-only log, and the view that is folded from all logs
sync        exchanges logs through git and between sync daemons
votes       candidates, the votes and checks on them, and the pure rules that order them
state       what needs no agreement: tasks, claims, facts and members
winners     the ranking and the chosen answer of a task, computed from entries and trust
membership  trusting, inviting and retiring devices
files       text files that several devices edit, merged without a lock
ledger      effects, locks and final choices, which do need agreement
events      the progress that an operation reports to its caller
task_actions  what a person can do about a task or a candidate
"""
