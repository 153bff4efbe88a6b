"""Routines: task lists that are added in each period of a schedule, by any device, once.

service      runs the keeper for `up`
discovery    whether a clone has any routines
keeper       records schedules, and adds or skips their periods, for `work` and `up`
rule         decides when a version is recorded, and what becomes of a period
versions     compares the target's schedules with the log's
period_text  what a period's agents are told
history      what became of each period
schedules    reads and validates `[schedules]` in .waggle.toml
timing       when the periods of a cron expression begin
"""
