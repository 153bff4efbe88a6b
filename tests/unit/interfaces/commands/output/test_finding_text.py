"""A finding is shown as text in every interface, and its commands never take a side unasked."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st
from markdown_it import MarkdownIt
from msgspec.structs import replace

from waggle.core.votes.finding_text import format_choices
from waggle.core.votes.findings import RankingFinding, RivalFailure
from waggle.interfaces.commands.landing.output import (
    BranchShape,
    QueuedTaskState,
    format_branch_status,
)
from waggle.interfaces.commands.output.verdict_text import format_finding
from waggle.workqueue.landing.pull_request_text import describe_finding

ANN, BEN = "a" * 32, "b" * 32
PIECES = [*"<>|\\`*[]\n\r\x1b\u202e a", "<img src=x>", "<!--", "@ann", "fixes\n#1", "\nnext: "]
HOSTILE = st.lists(st.sampled_from(PIECES), max_size=8).map("".join)


def build_disagreement(test: str = "test_half", assertion: str = "1 != 2") -> RankingFinding:
    failures = tuple(
        RivalFailure(
            candidate=failing[0],
            agent=failing[1],
            test_candidate=author[0],
            test_author=author[1],
            test=test,
            assertion=assertion,
        )
        for failing, author in (((ANN, "ann"), (BEN, "ben")), ((BEN, "ben"), (ANN, "ann")))
    )
    return RankingFinding(
        kind="disagree",
        line=f"ann and ben disagree on {test}",
        candidates=(ANN, BEN),
        level="same files",
        failures=failures,
        needs_person=True,
    )


@given(test=HOSTILE, assertion=HOSTILE, brief=st.booleans())
def test_a_test_cannot_control_the_terminal_or_imitate_waggle(
    test: str, assertion: str, *, brief: bool
) -> None:
    for line in format_finding(build_disagreement(test, assertion), brief=brief):
        assert line.isprintable()
        assert line.startswith(("ann ", "ben ", "agreement: same files", "  |"))


@given(HOSTILE, HOSTILE)
def test_a_test_stays_text_in_its_column_of_a_pull_request(test: str, assertion: str) -> None:
    text = "\n\n".join(describe_finding(build_disagreement(test, assertion)))
    tokens = MarkdownIt("commonmark").enable("table").parse(text)
    assert [token.type for token in tokens].count("td_open") == 2
    assert {child.type for token in tokens for child in token.children or ()} == {"text"}
    assert "ben fails ann's test" in tokens[-5].content
    assert not any(trigger in text for trigger in (" @ann", " fixes #1"))


def test_both_sides_can_be_chosen_even_if_only_one_fails() -> None:
    finding = build_disagreement()
    one_sided = replace(finding, failures=finding.failures[:1])
    assert list(format_choices(one_sided, queued=False)) == [
        "To take aaaaaaaa by ann, run `waggle apply aaaaaaaa`.",
        "To take bbbbbbbb by ben, run `waggle apply bbbbbbbb`.",
    ]
    assert not list(format_choices(replace(finding, needs_person=False), queued=False))


def test_the_riskiest_comes_first_and_approving_the_rest_takes_no_side() -> None:
    def build_task(title: str, candidate: str, finding: RankingFinding) -> QueuedTaskState:
        return QueuedTaskState(
            task=title, title=title, state="", why="", result=candidate, agent="x", finding=finding
        )

    branch = BranchShape(
        onto="main", base="", tip="", tested=True, taken_back=[], unfit=[], stuck="", tasks=[],
        counts={},
        results=[
            build_task("fifth", "5", RankingFinding(level="same change", source_lines=90)),
            build_task("fourth", "4", RankingFinding(level="different files", source_lines=1)),
            build_task("third", "3", RankingFinding(level="different files", source_lines=9)),
        ],
        in_review=[
            build_task("second", "2", RankingFinding()),
            build_task("first", ANN, build_disagreement()),
        ],
    )  # fmt: skip
    text = "\n".join(format_branch_status(branch))
    titles = ["first", "second", "third", "fourth", "fifth"]
    assert sorted(titles, key=text.index) == titles
    assert "`waggle approve 2`" in text
