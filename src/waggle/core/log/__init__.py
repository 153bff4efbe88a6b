"""Each device's log, from its bytes to the tables that readers query.

format          lines, hashes, segments and signatures, as pure values
journal         this device's durable appends, its key and its settings
storage         all devices' logs in git, verified before anything uses them
view            the tables folded from the logs, which can be rebuilt at any time
draft           an entry that is about to be appended
space           one space of a store: append, commit and read
remote_choice   where the log may go
remote_upgrade  decides once whether an earlier version's store keeps its remote
runtime         the clock, randomness and scheduling that a space is given
lost_writes     refuses the writes of a device whose log is no longer accepted
replica_switch  continues a store under a new replica
store_creation  creates a store
audit           verifies the logs
"""
