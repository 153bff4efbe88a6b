"""Storage of all replicas' logs, which are verified before they are used.

commit       turn journal entries into signed log segments, safely across crashes
segments     read and verify log segments
tips         how far each log is verified, and what was rejected
archive      one ref for the logs of retired devices
live_buffer  lines received live, before their segments arrive
live_ingest  verify and store those lines
log_state    the combined state of one log in git and in the live buffer
fork_proofs  proofs that a log has two histories
rewritten    logs whose git history was rewritten by a filter
reader       a single reader over all of these
"""
