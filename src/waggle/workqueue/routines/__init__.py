"""Routines: task lists that are added in each period of a schedule, by any device, once.

manual_runs      adds a period now, because a person asks for it
service          runs the keeper for `up`
discovery        whether a clone has any routines
keeper           records schedules, and adds, skips or drops their periods, for `work` and `up`
period_writer    adds the tasks of a period
period_text      what a period's agents are told
leftovers        what the open tasks of earlier periods mean for the next one
lapses           whether a period with open tasks is still wanted
drops            gives a period up, and undoes that if it had come further elsewhere
effect_progress  how far a period's effects have come
versions         compares the target's schedules with the log's
rule             decides when a version is recorded, and what becomes of a period
spending         what a routine's agents have cost
history          what became of each period
schedules        reads and validates `[schedules]` in .waggle.toml
timing           when the periods of a cron expression begin
routine_status   the recent periods of each routine, and its next one
"""
