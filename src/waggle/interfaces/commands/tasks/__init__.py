"""Commands for tasks.

add              adds tasks
edit             edits, completes and removes tasks
edit_text        the results of those commands, and their text
claims           takes, renews and releases claims
places           takes and ends one attempt at a question
free_places      finds the questions that have a place for the caller
terms            the options that say how a question is decided
term_edits       the options of `task edit` that change those terms
listing          lists and shows tasks
goal_edits       the edits through which a person corrects or closes a goal
goal_endings     what an edit of a task does if it ends a goal
text_edits       refreshes the queue after a new text
question_edits   warns of what an edit of a question does not change
lifted_noes      says which stops and removals an edit or a message has lifted
given_answers    the answers of a task's dependencies
output           their result types and text output
answer_checks    runs a question's check outside a race or a worker
goal_trial       runs a goal's test when a person sets it
shared_attempts  exchanges logs for a task that several devices attempt
"""
