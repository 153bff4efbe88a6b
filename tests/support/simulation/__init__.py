"""One seeded simulation of several devices, whose oracle is what the manual promises.

runtime   simulated time, randomness, kills, and the event loop that runs on them
programs  the agents, tests and effects, as functions in this process
world     the clones and their remote, and the processes that run in them
trust     whom each user has said that they trust
acts      what a person has decided, and what follows from that alone
promises  what users were shown and did, and the promises that follow from it
chains    the program that calls `decide`
invoices  the program that decides several items, asks a person and pays
actors    what programs, agents and people do
faults    what happens to devices, their network and their trust
ledgers   a remote that moves, and the advice of the ledger's errors
live      what daemons send each other directly
attention the promises about what needs a person
settling  the promises that hold once the faults have stopped
scenarios helpers for tests that play one chosen history
month     workers that live for 30 days, with their own operations and promises
history   generating, running and shrinking a list of operations

docs/development/testing.md explains how to run it and how to add a promise.
"""
