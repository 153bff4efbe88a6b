"""The choice: all candidates are kept, a vote is a write, the winner is a cheap local read.

candidates   what is proposed, and by whom; votes on it, checks of it, the operator's rulings
verdicts     whether a candidate does its task, with the evidence
question     the input on which equal results differ most, and what is right for it
fold         what each of these entries means for the others
ballot       what a read needs of one task
records      who speaks in a space, and how often rightly; voices: what that is worth
rules        pure rules from a ballot to an order; outcome composes them and explains
"""
