"""What an agent is told when it tries to cause an effect from inside its task."""

EFFECT_REFUSAL = (
    "your attempt may not be chosen, so it must have no external side effects. An effect runs "
    "afterwards, in a task that is assigned to it and depends on yours, and gets the chosen answer "
    "or the landed commit"
)
# It names no command, because an agent would run it, and an agent's order is only held.
EFFECT_REFUSAL_HINT = (
    "Only a person can order that task, so do not add it. Finish your own: if it is a question, "
    "answer with just the text to send; otherwise, say in your summary what should run."
)
