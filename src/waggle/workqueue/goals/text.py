"""The one text of a goal. A person can reword it through the question of any round."""

from __future__ import annotations

from msgspec import Struct

from waggle.core.log.space import LocalSpace
from waggle.core.state import prompts
from waggle.core.state.tasks import read_task_fields
from waggle.workqueue.goals.questions import build_question_text
from waggle.workqueue.integration.goal_chains import TITLE_PREFIX, Goal
from waggle.workqueue.integration.goal_steering import find_worded_question


class GoalText(Struct, frozen=True, kw_only=True):
    """A goal's current wording."""

    title: str
    prompt: str
    """Both are as its question has them. A goal of one line has no prompt."""
    heading: str
    """One line for people. A title from before the last rewording would mislead them."""
    is_trusted: bool

    @property
    def wording(self) -> str:
        """The whole goal."""
        return (self.prompt or self.title).removeprefix(TITLE_PREFIX)


def read_goal_text(space: LocalSpace, goal: Goal) -> GoalText:
    """Return the text of the question of `goal` that a person has edited last."""
    latest = find_worded_question(space, goal)
    title = latest.body.title
    prompt = prompts.load_full_prompt(space, latest) if latest.body.prompt else ""
    fields = read_task_fields(space.refresh_view(), latest.id, "title", "prompt")
    heading = title
    if prompt and fields["prompt"].latest_head.at > fields["title"].latest_head.at:
        heading = build_question_title(prompt)
    return GoalText(
        title=title,
        prompt=prompt,
        heading=heading.removeprefix(TITLE_PREFIX),
        is_trusted=not prompts.find_untrusted_editor(space, latest.id),
    )


def build_question_title(prompt: str) -> str:
    """Return the title of a goal's question that has `prompt`."""
    title, _ = build_question_text(prompt.removeprefix(TITLE_PREFIX))
    return title
