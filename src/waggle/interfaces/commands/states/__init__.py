"""Reads the states of tasks for the commands of all subjects. It declares no command.

These modules join what the core knows with what the packages above it add. They cannot be in one of
those, because commands such as `task list` also work with the core alone.

stage_reader    gathers the facts that decide the one state of a task that every view shows
queue_state     the states that the queue gives its tasks
status_refresh  rebuilds the queue's branches after a decision
question_state  whether questions are finished or on hold
effect_status   what the tasks that are effects wait for
effect_answers  the answers that the approval of an effect covers
forge_links     each task's issue and pull request
"""
