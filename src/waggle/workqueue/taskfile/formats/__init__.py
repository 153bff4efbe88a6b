"""Readers for task files that other tools or people wrote. All of them are pure.

model          the tasks that every reader returns
detect         chooses the reader for a file
lookalikes     finds what looks like a task, but was not read as one
vocabulary     the words that tools use for statuses and priorities
sequence       turns the order of a plan into dependencies
checklist      finds the checkboxes of a Markdown plan
json_values    decodes JSON within the limits, and reads loosely typed fields

markdown_list  any Markdown list, with waggle's optional tags
markdown_table the tables in such a list
spec_kit       spec-kit's tasks.md
heading_plan   a plan whose tasks are headings with fields
numbered_plan  Kiro's and OpenSpec's tasks.md
backlog        Backlog.md task files
task_master    Task Master's tasks.json
ralph          Ralph's prd.json
beads          Beads' issues.jsonl
github         the output of `gh issue list --json`
tracker_csv    CSV exports of Jira and Linear
"""
