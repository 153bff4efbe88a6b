"""Commands for agents and devices.

heartbeat  lets agents join, send heartbeats and leave
trust      lists members and records whose logs are accepted
pools      invites workers and revokes their pool
enroll     joins a pool when a worker starts
retirement retires devices that will not return
archive    archives the logs of retired devices
"""
