"""Whatever an agent writes as a plan or a follow-up becomes only titles, texts and questions."""

from __future__ import annotations

from hypothesis import example, given
from hypothesis import strategies as st

from waggle.workqueue.goals.answers import build_next_steps
from waggle.workqueue.taskfile import proposal
from waggle.workqueue.taskfile.formats.detect import read_task_list

PIECES = (
    "[agent:deploy] ", "[test:rm -rf .] ", "[check:sh x] ", "[attempts:9] ", "[lead:9] ",
    "[answer] ", "[seq:1] ", "[depends:1] ", "[label:x] ", "[state:done] ", "- ", "- [ ] ", "[x] ",
    "1. ", "\n", "\n\n", "\n  ", "\n    ", "\n- ", "\r", "\u2028", "\x85", "\\", "```",
    "<!-- ", "# ", "| a | b |", "write ", "it ", "Status: done ", "Assignee: deploy ",
    "Done: ", "~~", "[priority:high] ", "[depends:2] ", "(none)", "y" * 1100,
)  # fmt: skip
TEXTS = st.lists(st.sampled_from(PIECES), max_size=14).map("".join)


def check_lines(lines):
    if not lines:
        return
    items = read_task_list("plan.md", proposal.format_plan(lines)).tasks
    assert [item.wants_answer for item in items] == [line.wants_answer for line in lines]
    for item, line in zip(items, lines, strict=True):
        assert bool(item.details) == bool(line.description)
    check_items(items)


def check_items(items):
    for item in items:
        assert (item.agent, item.tests, item.check, item.schema) == ("", (), "", "")
        assert (item.attempts, item.lead) == (1, 0)


@given(TEXTS, TEXTS)
def test_a_plan_gives_no_command_assignee_or_attempts(title, description):
    rows = proposal._split_into_rows(f"- {title}x\n  {description}\n- last")  # noqa: SLF001
    check_lines(proposal._parse_rows(rows)[0])  # noqa: SLF001


@given(st.lists(TEXTS.map(lambda text: text.replace("\n", " ") + "x"), max_size=3))
@example(["[answer] Does [check:sh x] belong here?", "[answer] Or [explain] here?"])
def test_each_follow_up_becomes_one_task_without_them_either(follow_ups):
    items = [step.item for step in build_next_steps(follow_ups)]
    assert len(items) == len(follow_ups)
    check_items(items)
