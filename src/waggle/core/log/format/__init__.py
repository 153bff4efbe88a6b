"""The append-only log as pure values: lines, hash chains, segments, signatures and validation.

A *log* is what one replica has written in one space: entries with seq 1, 2, 3, ... and no gaps. An
*entry* is one line of canonical JSON. Its id is the log's chain hash at that entry, so an id
identifies the entry and all earlier ones. A *segment* is a contiguous range of entries that is
stored as one signed git commit. Each log has a single writer, so there is nothing to lock, merge or
agree on. Replication only copies, and two copies can differ only in length, unless the writer
equivocated, which two signatures over different hashes at the same seq prove.

  line           the format of a line and how it is encoded
  entry          lines as typed values; kinds are registered, and unknown ones are preserved
  device_labels  a device's id and name as people read them
  chain          validation of consecutive lines (hash, sequence, time, limits) and admission
  segment        segments as commit messages and trees
  signed_lines   lines sent ahead of their segment under a signed head
  heartbeat      heartbeats, which are not log entries
  statements     the operator's signed decisions
  invitations    invitations, revocations and workers' certificates; the secret's format
  sshsig         signatures that plain `git verify-commit` accepts
  session_token  a token that records how much of each log a session has seen
"""
