"""What a person does with the candidates of a race or a queue.

selection     finds the files of a candidate, or the unfinished work that a task stands for
review_diffs  the changes to test files in a candidate under review
approvals     which candidate an approval means, and whether it can still be approved
tie_breaks    finds an input that separates tied candidates, and records the correct value
combining     merges two candidates into a new one
applying      copies a candidate into the working tree, and undoes that
accepted_edits  when a candidate's edits to shared files are applied
"""
