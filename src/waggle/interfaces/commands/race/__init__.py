"""Commands that race agents on one task.

race             the `race` command
options          its options, which a table has too
request          the task that they create
ci_steps         the steps of CI that it adds to the detected tests
launch           starts a race for `race`, `remark` and `answer`
broker_launcher  lets sandboxed agents reach waggle
review           has an agent compare the candidates and grade the leader
output           the result of a race and its summary
step_programs    the agents, check and judge of a step that need a race
table            one run of a table, for `race --rows` and `decide_rows`
table_command    the options of `race --rows`
table_labels     keeps its edited output, and takes labels
table_output     its summary
table_sharing    exchanges a table with a remote
stop             the `stop` command
message          writes a message or a stop for a task's agents
transcript       the `transcript` command
clean            the `clean` command
demo             the `demo` command
demo_queue       its part on the queue
demo_clones      its part on three clones
demo_report      its result and its report
"""
