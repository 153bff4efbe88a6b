"""Moving the target branch to the candidates that may land.

landing              signs the commits that land and moves the target
target_mover         records a landing before and after the target moves
host_notices         what the host has said while it accepted a landing
landing_refusals     the landings whose push was refused
landing_plan         decides what may land, and has it tested
landing_holds        the conditions that stop every landing
race_landing         does the same for a race's winner
commit_hooks         runs the user's commit hooks on a change
push_hook            runs the user's `pre-push` hook before a push
hook_sandbox         gives a checkout in the sandbox the user's hooks
hook_records         remembers which hooks have passed on which tree
pull_request_branch  the branch for `land --as`
pull_request_text    the description of a pull request
saved_settings       the test settings for commands that run without a worker
"""
