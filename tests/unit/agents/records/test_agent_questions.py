"""The question that a run asked."""

from tests.conftest import ANN

from waggle.agents.records.agent_questions import RunQuestion, find_question, list_questions
from waggle.core.log.space import Draft


def test_a_question_marks_its_run_as_unfinished_even_on_an_untrusted_device(world, space):
    stranger = world.open_space("stranger")
    task = world.add_task(stranger).id
    stranger.append(Draft(body=RunQuestion(task=task, slot=1, text="Which one?")), ANN)
    stranger.commit_journal()
    world.fetch_logs(space, stranger)
    view = space.read_snapshot()
    assert list_questions(view, task) == []
    assert find_question(view, task, stranger.replica, 1).text == "Which one?"
