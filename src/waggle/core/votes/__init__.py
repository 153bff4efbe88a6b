"""Candidate ranking: every candidate is kept, a vote is a write, and the winner is a local read.

candidate_entries  the entries that publish a candidate
candidates         proposed changes and their authors
changes            what identifies the change that a candidate makes
votes              votes on candidates
checks             results of commands that were run on candidates
rulings            the operator's rulings and rejections
verdicts           whether a candidate completes its task, with the evidence
doubts             what keeps a change from landing by itself
warning_list       the warnings about a change, for the reviewer and for whoever lands it
stored_reasons     words for people the reasons and notes that the log stores for agents
skipped_tests      what a passing test run did not cover
comparisons        how two candidates relate in their source changes and their tests
tiebreak           the input on which tied candidates differ most, and its expected value
projection         the fold that applies all of these entries to the view
ballot             the data needed to rank one task's candidates
families           groups the agents that are likely to make the same mistakes
track_records      the voter groups of a space, and how often each was right
voter_weights      the weight that a track record earns
support            the voter groups for and against a change
rivals             what comparisons say about one candidate
evidence           whether a candidate passes, and how its test results rank and are described
rules              pure ranking rules over a ballot
findings           whether the candidates agree, one is better, or a person must decide
finding_text       the parts of a finding's presentation that all interfaces share
briefings          what a candidate's author and reviewer wrote for the person
briefing_text      their order and wording in all interfaces
outcome            composes the rules and explains the ranking
review_order       which two candidates the reviewer compares next
conclusions        the part of an answer that is counted, and when two are equal
json_values        reads and writes the JSON in answers, without rounding a number
wordings           the exact texts among answers that count together
answer_schemas     the JSON Schemas that conclusions must fit
typed_answers      the values that a schema lists, and which of them a person has typed
schemas            checking and applying such a schema
question_records   requested ballots, and the choices of the count
answer_tally       counts the answers to a question by conclusion
answer_rule        what an open question needs next
answer_choice      which answer completes a task
answer_ranking     orders the answers to a task, with the chosen one first
choices            the winner that a race or a worker has chosen
explanations       tells an explained answer from its reasoning
record_fields      the fields that a schema declares, which `--vote-on` can name
markers            finds the part of a reply that is marked as its answer
"""
