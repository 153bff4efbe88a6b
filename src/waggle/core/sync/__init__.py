"""Replication of every replica's log, through git and, if a sync daemon is running, live.

Nothing that arrives is trusted until it is verified, whichever path it took.

    git_sync.py            one sync with several remotes
    catch_up.py            one fetch or send, for a caller that must know whether it was complete
    sync_round.py          the state machine for one remote in one sync
    round_actions.py       performs its actions, with git and in the store
    remote_sync.py         what one sync knows about one remote
    send_check.py          detects a copied store before its log is sent
    first_push.py          measures and checks the first push to a remote
    withheld_commits.py    publishes candidates' commits once they may leave this device
    rate_limit.py          how often each remote may be contacted
    receive.py             verifies fetched logs before accepting them
    local_pushes.py        receives the logs that were pushed into this repository
    filtered_logs.py       continues the logs that a history filter has rewritten
    archiving.py           moves the logs of retired devices into a remote's archive
    refused_log.py         continues a log without what a host refuses
    trial_push.py          tries a candidate that a host may refuse before it joins the log
    heartbeats.py          replicates heartbeats
    replication_status.py  how far this replica's log has been replicated
    session_wait.py        waits until the entries in a session token have arrived
    node.py                the sync daemon, which publishes, receives, answers and syncs
    git_scheduler.py       when the daemon syncs with each remote
    space_session.py       the daemon's work in one space
    daemon_link.py         what other processes on this device learn from the daemon, and ask of it
    live_exchange.py       makes sure that the connected daemons have each other's entries
    gossip.py              the protocol between daemons
    wire.py                the encoding of its messages
    peer.py, zenoh.py      the live transport, which is faster but never required
    local_discovery.py     how daemons on one machine find each other
    reachability.py        drops unreachable remotes between the spaces of one sync
    refused_spaces.py      continues all spaces of a refused store as a trusted new device
    auto_archive.py        archives the logs of retired devices after a sync
    upkeep.py              the work that other packages do before and after a sync
    last_sync.py           when this device last synced
"""
