"""Shared state that needs no agreement: kinds of entries, their folds, and what is asked of them.

registers  values that several write at a time, and what of them stands: tasks' fields, and facts
tasks      pieces of work; fields: their fields; cycles: what waits for itself
claims     who says to be at work on what
runs       attempts of agents, and the progress that they saved; remarks: what sent results back
agent_questions  what agents asked the operator, and the answers
facts      what is known, since when and from whom
members    who takes part, and who has fallen silent; replicas: whose logs are known
folds      all folds that this version knows
task_kinds the entries that make tasks; task_lists: lists and counts; similar: titles that are alike
branch     what devices noted of the branch of results; pauses: whether work goes on
costs      what agents took; asks: those that were asked something, and tried no task
shared_texts  saves of files that several devices share
presence   who is silent, and who is alive
effects    who asks for an act on the outside world, and who allowed it
"""
