"""The view: the disposable state of a space, computed by folding its accepted entries.

folds            the contract of a fold, and the loading of folds when their entries arrive
view             the tables that the folds fill, and SQL helpers for them
files            one file for each version, and the removal of old ones
accepted_vector  how far each log is folded
mentions         which ids the latest entries refer to
digest_cache     the digests of chosen answers, as readers have last computed them
registry         how the packages above the core add their folds and extensions
snapshot         one state of the tables, with the reader's trust applied
updater          bring the tables up to date
accepted_entries the entries themselves, reread from storage
copies           which entry stands for one that was appended again
trust            which logs are accepted and how far, according to the operator's decisions
delegation       which keys are operators besides the configured ones, and for what
statement_log    every operator's latest statements, to find those that are ignored
decision_log     where each yes and no is, and what its device had received
last_word        the rule that a no stands until a yes that had received it
trusted_ranges   whose entries are evidence, and up to where
pools            invited workers: their certificates, revocations and restrictions
"""
