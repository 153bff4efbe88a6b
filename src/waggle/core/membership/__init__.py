"""How devices enter and leave a space.

This package makes the decisions. view/trust.py and view/pools.py work out what they mean for the
logs.

trust_decisions  the operator trusts, distrusts or admits a device's log
invitations      the operator invites workers to a pool, or revokes it
enrollment       a worker checks its invitation and joins the pool
retirement       the operator retires devices that will not return
agent_status     the agents that have joined, and whether they are alive
"""
