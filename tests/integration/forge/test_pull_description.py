"""The title and text of a pull request, and what happens to people's edits of them."""

from msgspec.structs import replace
from tests.support.forge.devices import Device
from tests.support.forge.memory import MemoryForge
from tests.support.forge.pull_fixtures import device, forge
from tests.support.forge.pull_scenarios import get_only_pull

from waggle.core.votes.findings import RankingFinding
from waggle.core.votes.verdicts import Verdict, VerdictRecord
from waggle.core.votes.votes import Vote
from waggle.forge.model import PullRequest
from waggle.forge.pull_description import describe_offer, has_old_evidence
from waggle.forge.pull_model import BranchChange, Offer, OutdatedOffer
from waggle.workqueue.landing.pull_request_text import (
    DESCRIPTION_CHARS_MAX,
    describe_changes,
    load_changes_by_risk,
)
from waggle.workqueue.records.forge import read_issue_links
from waggle.workqueue.workers.pull_request_prompt import describe_pull_request

__all__ = ["device", "forge"]


def test_text_follows_the_evidence_but_never_replaces_an_edit(
    device: Device, forge: MemoryForge
) -> None:
    def describe(offer: Offer, pull: PullRequest) -> PullRequest:
        title, body = describe_offer(device.open_round(), offer, {task: issue}, pull)
        return replace(pull, title=title, body=body)

    def is_old(pull: PullRequest) -> bool:
        return has_old_evidence(device.space, device.open_round().take_snapshot(), pull.body)

    issue = forge.create_issue("Prices are wrong")
    device.reconcile_cleanly()
    task = device.get_task(issue).id
    verdict = Verdict(kind="verified", proving_tests=("test_up",), commands=("make test",))
    first = device.publish(issue, {"a": "a"}, verdict=verdict, message="Round up\n\n- one\n- two")
    device.reconcile_cleanly()
    pull, offer = get_only_pull(forge), Offer(changes=(BranchChange(task, first),))
    visible, _, collapsed = pull.body.partition("<details>")
    assert pull.title == "Round up"
    assert all(text in visible for text in ("\n- one\n- two\n", "ran `make test`", "it: `test_up`"))
    assert ("candidate" in visible, "cost" in collapsed, is_old(pull)) == (False, True, False)
    assert describe(offer, replace(pull, body=pull.body.replace("\n", "\r\n"))) == pull

    edited = replace(pull, body=pull.body.replace("- two", "- mine"))
    device.append(VerdictRecord(candidate=first, verdict=Verdict(kind="unverified")))
    assert is_old(edited)
    edited = describe(offer, edited)
    assert [text in edited.body for text in ("- mine", "- two", "test_up")] == [True, False, False]
    assert not is_old(edited)

    second = device.publish(issue, {"a": "b"}, message="Round half up\n\nNew text.")
    offer = Offer(changes=(BranchChange(task, second),))
    revised = describe(offer, edited)
    assert revised.title == "Round half up"
    assert revised.body.index("- mine") < revised.body.index("New text.")
    assert describe(offer, revised) == revised
    assert describe(offer, replace(edited, title="Mine")).title == "Mine"

    closing = replace(revised, body=revised.body.replace("Closes #", "Closes #99\nCloses #"))
    outdated = describe(OutdatedOffer(changes=offer.changes), closing).body
    assert ("Closes #99" in outdated, f"Closes #{issue}" in outdated) == (True, False)


def test_agents_words_lead_riskiest_first_within_the_limit(
    device: Device, forge: MemoryForge
) -> None:
    issues = [forge.create_issue(title) for title in ("Plain", "Risky")]
    device.reconcile_cleanly()
    plain, risky = (
        device.publish(issue, {f"{issue}": "a"}, report="reported " * 400, follow_ups=("Later",))
        for issue in issues
    )
    offer = Offer(changes=(BranchChange(device.get_task(issues[1]).id, risky),))
    _, ungraded = describe_offer(device.open_round(), offer, {})
    device.append(
        Vote(candidate=risky, score=100, is_review=True, risk="high", check="Keys", reason="Sound")
    )
    snapshot = device.open_round().take_snapshot()
    assert has_old_evidence(device.space, snapshot, ungraded)
    first, second = load_changes_by_risk(device.space, snapshot.queue, [plain, risky], {})
    first = replace(first, finding=RankingFinding(question="Up?"))

    def describe(others: int) -> str:
        return "".join(describe_changes(device.space, snapshot.queue, [first, *[second] * others]))

    order = ["Risk: high", "A model (agent) approved", "No person", "> Keys", "> Up?", "> reported"]
    order += ["> Sound", "> - Later (author)", "How it was tested", "## Plain"]
    assert sorted(order, key=describe(1).index) == order
    shortened, cut = describe(15), describe(100)
    assert shortened.count("reported…") == shortened.count("How it was tested") == 16
    assert cut.count("· Plain") == 100
    assert cut.index("The rest does not fit") <= DESCRIPTION_CHARS_MAX


def test_agent_is_asked_to_fill_in_the_template(device: Device, forge: MemoryForge) -> None:
    issue = forge.create_issue("Prices are wrong")
    device.reconcile_cleanly()
    task = device.get_task(issue).id
    candidate = device.publish(issue, {".github/PULL_REQUEST_TEMPLATE.md": "## Why\n- [ ] docs"})
    change = device.open_round().take_snapshot().queue.candidates[candidate]
    assert "> ## Why\n> - [ ] docs" in describe_pull_request(device.space, "sh a.sh", change.commit)
    assert "whole change" in describe_pull_request(device.space, "claude", change.base)
    assert not describe_pull_request(device.space, "sh a.sh", change.base)
    # A worker adds the description only for the tasks that are linked to an issue.
    assert read_issue_links(device.space.read_snapshot()).keys() == {task}
