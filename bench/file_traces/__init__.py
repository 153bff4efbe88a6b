"""A benchmark that replays seeded editing traces against shared files and their alternatives.

traces.py          the workloads, and who reads and writes when
edits.py           the edits that writers make, and the record of what they meant
device.py          the simulated clock, and what the replay needs from a device
simulated_log.py   a space whose log is a list in memory
waggle_devices.py  devices with waggle's real reader, version store and synchronizer
union_devices.py   devices that merge the file with git's union driver
crdt_devices.py    devices that keep the file in a CRDT behind a file watcher
replay.py          the replay of one trace, and its counts
measure.py         the replay of all workloads on one system, in a process of its own
report.py          the tables and the goals
"""
