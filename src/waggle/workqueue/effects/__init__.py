"""Tasks that are assigned to an effect, which runs once after their dependencies have landed.

service           one device's rounds over the tasks of the effects that it offers
launcher          starts `waggle once` in a clean checkout, one task of an effect at a time
facts             reads what the rule needs from the log and the target
answers           the texts that an effect gets, and whether a request covers them
dependency_holds  holds an effect whose imports left it unclear what it depends on
routine_holds     holds the effect of a routine's period that is no longer wanted
doubtful_replies  the replies because of which even an unattended effect needs approval
unreviewed_prose  warns before an approval that a dependency only left notes
obstacles         what a person can do about an effect that does not run (pure)
obstacle_reader   when an obstacle arose, and whether it may have been removed since
later_progress    what an effect waits for, if this device knows more than its last report
deployments       which effects have run with a change, for `waggle reject`
presence          whether a commit still contains a change
rule              whether an effect may start now, and if not, why (pure)
"""
