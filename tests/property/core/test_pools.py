"""Invitations on real git: the same workers are trusted in whatever order the entries arrive."""

from __future__ import annotations

import os
from random import Random
from typing import Any, cast

import msgspec
import pytest
from tests.conftest import World
from tests.support.fast_tier import mark_slow_seeds
from tests.support.properties.log_delivery import OPERATORS, LogCourier
from tests.support.properties.worlds import SPACE, START_MS, Log, key, public

from waggle.base.utils.clock import ENTRY_BYTES_MAX
from waggle.core.log.format.entry import Body
from waggle.core.log.format.invitations import (
    KEPT_LOGS_MAX,
    Invitation,
    Invite,
    Revoke,
    certify_replica,
    decode_secret,
    encode_secret,
)
from waggle.core.log.format.line import encode_body
from waggle.core.log.format.sshsig import format_public_key
from waggle.core.log.format.statements import StatementT, sign_statement
from waggle.core.log.journal import config
from waggle.core.log.view.trust import Distrust, Trust, get_trusted_replicas
from waggle.core.state.members import Join
from waggle.core.state.task_entries import FIELDS, State, TaskAdd, TaskEdit, TaskRemove
from waggle.core.state.tasks import list_visible_tasks
from waggle.workqueue.records.forge_entries import ForgeTask

SEEDS = 200 if os.environ.get("WAGGLE_TESTS") == "soak" else 8
OPERATOR, OUTSIDER = 10, 12
OLD, NEW, NIGHTLY, FORGED = 20, 21, 22, 23
"""The keys of four invitations. The revocation of `ci` lies between the first two."""
CANDIDATE = "1" * 64
UNSIGNED = {"operator": "", "signature": ""}


def sign(statement: StatementT, signer: int = OPERATOR) -> StatementT:
    return sign_statement(key(signer), statement, SPACE)


def encode(body: Body) -> bytes:
    return encode_body(body.KIND, {"name": "ann"}, msgspec.to_builtins(body))


def write(log: Log, *bodies: Body, at_ms: int = START_MS - 1000) -> None:
    log.at = log.at if log.ids else 0
    for body in bodies:
        log.append(at_ms << 16, encode(body))


def make_invite(inviter: Log, number: int, pool: str, made: int) -> Invite:
    public_key, expires = format_public_key(public(number)), START_MS - 500
    return Invite(
        pool=pool, public_key=public_key, expires=expires, replica=inviter.replica, made=made,
        operator="", signature="",
    )  # fmt: skip


def make_revoke(pool: str, made: int, kept: dict[str, int], reason: str = "") -> Revoke:
    return Revoke(
        pool=pool, made=made, kept=tuple(kept.items()), reason=reason, operator="", signature=""
    )


def write_worker(log: Log, lead: Log, random: Random) -> int | None:
    """Write a log of four entries, and return the invitation with which it validly joined."""
    number = random.choice((OLD, OLD, OLD, NEW, NIGHTLY, FORGED))
    flaw = random.choice(("", "", "", "", "", "late", "copied", "second"))
    certificate = certify_replica(key(number), SPACE, (lead if flaw == "copied" else log).replica)
    first = (Join(), certificate) if flaw == "second" else (certificate, Join())
    write(log, *first, at_ms=START_MS - (499 if flaw == "late" else 500))
    # A worker's own decisions have no effect, because it has no operator's key.
    own_decisions = (
        Trust(replica=log.replica, made=99, **UNSIGNED),
        make_revoke("nightly", 99, {}),
        make_invite(log, FORGED, "ci", 99),
    )
    write(log, sign(random.choice(own_decisions), random.choice((OUTSIDER, log.number))), Join())
    return None if flaw or number == FORGED else number


@pytest.mark.parametrize("seed", mark_slow_seeds(SEEDS, fast=2))
def test_same_workers_are_trusted_in_any_arrival_order(seed: int, world: World) -> None:
    random, lead, laptop = Random(seed), Log(0), Log(1)
    is_listed = seed % 2 == 0
    workers = [Log(number) for number in range(2, 9)]
    joined = {log.replica: write_worker(log, lead, random) for log in workers}
    cuts = [{log.replica: random.randrange(5) for log in random.sample(workers, 3)} for _ in "ab"]
    banned = workers[0].replica
    invites = ((OLD, "ci", 1), (NEW, "ci", 4), (NIGHTLY, "nightly", 1))
    statements: list[Body] = [sign(make_invite(lead, *fields)) for fields in invites]
    statements += [sign(make_revoke("ci", 2, cuts[0]))]
    write(lead, *random.sample(statements, len(statements)))
    write(laptop, sign(make_revoke("ci", 3, cuts[1])), sign(make_invite(lead, FORGED, "ci", 5)))
    write(laptop, sign(Distrust(replica=banned, last=1, made=0, **UNSIGNED)))

    accepted = {replica: 4 if number or not is_listed else 0 for replica, number in joined.items()}
    for replica in (replica for replica, number in joined.items() if number == OLD):
        accepted[replica] = max(cut.get(replica, 0) for cut in cuts)
    accepted[banned] = 1
    trusted = {replica for replica, number in joined.items() if number and accepted[replica]}

    settings = config.Config(operators=OPERATORS, trust="listed" if is_listed else "first_use")
    digests = set()
    for number in range(2):
        courier = LogCourier(world, f"store{number}", settings)
        courier.deliver_all([lead, laptop, *workers], random)
        space = courier.space
        for _ in ("as delivered", "rebuilt"):
            _, heads, digest = space.compute_digest()
            assert {item: heads[item].seq if item in heads else 0 for item in joined} == accepted
            assert get_trusted_replicas(space.view.db, "") - {""} == trusted - {banned}
            digests.add(digest)
            space.rebuild_view()
    assert len(digests) == 1


def test_readers_ignore_the_orders_of_a_worker(world: World) -> None:
    lead, worker = Log(0), Log(1)
    write(lead, sign(make_invite(lead, OLD, "ci", 1)), TaskAdd(title="real"))
    task = lead.ids[-1]
    issue = ForgeTask(title="issue", forge="gitea", repository="a/b", number=1)
    write(
        worker,
        certify_replica(key(OLD), SPACE, worker.replica),
        TaskAdd(title="planted"),
        TaskEdit(task=task, over=(task,), title="changed"),
        msgspec.structs.replace(issue, title="with a command", tests=("make",)),
        issue,
        msgspec.structs.replace(issue, title="urgent", priority=0),
        TaskEdit(task=task, over=(task,), state="done", result=CANDIDATE),
    )
    courier = LogCourier(world, "store")
    courier.deliver_all([lead, worker], Random(0))
    tasks = list_visible_tasks(courier.space.refresh_view())
    assert {(item.body.title, item.state) for item in tasks} == {
        ("real", "done"),
        ("issue", "open"),
    }


@pytest.mark.parametrize("seed", mark_slow_seeds(SEEDS, fast=2))
def test_worker_changes_nothing_but_the_progress_of_open_tasks(seed: int, world: World) -> None:
    random, lead, worker = Random(seed), Log(0), Log(1)
    write(lead, sign(make_invite(lead, OLD, "ci", 1)), TaskAdd(title="first"))
    write(worker, certify_replica(key(OLD), SPACE, worker.replica))
    first, expected = lead.ids[-1], {"first": "open"}
    orders: list[dict[str, Any]] = [
        {"state": "dropped"}, {"state": "done"}, {"depends": ()}, {"priority": 0}, {"note": "a"},
        {"labels": ("a",)}, {"assignee": "a"}, {"review": False}, {"title": "a"}, {"prompt": "a"},
    ]  # fmt: skip
    assert {name for order in orders for name in order} == {*FIELDS}
    for fate in ("open", "finished", "dropped", "done", "removed", "restored"):
        write(lead, TaskAdd(title=fate, depends=(first,), review=True))
        seen = [task := lead.ids[-1]]
        if fate in {"removed", "restored"}:
            write(lead, TaskRemove(task=task))
        if state := {"dropped": "dropped", "done": "done", "restored": "open"}.get(fate):
            write(lead, TaskEdit(task=task, over=(task,), state=cast("State", state)))
            seen.append(lead.ids[-1])
        edits = random.sample(orders, 6)
        edits += [] if fate == "open" else [{"state": "done", "result": CANDIDATE}]
        edits += [{"state": "open"}] if fate == "done" else []
        for edit in edits:
            write(worker, TaskEdit(task=task, over=tuple(seen), **edit), at_ms=START_MS - 600)
            seen.append(worker.ids[-1])
        if fate != "removed":
            expected[fate] = fate if fate in {"open", "dropped"} else "done"
    write(worker, ForgeTask(title="issue", forge="gitea", repository="a/b", number=1))
    issue = worker.ids[-1]
    write(worker, TaskEdit(task=issue, over=(issue,), state="dropped", depends=(first,)))

    courier = LogCourier(world, "store")
    courier.deliver_all([lead, worker], random)
    for _ in ("as delivered", "rebuilt"):
        tasks = {item.body.title: item for item in list_visible_tasks(courier.space.refresh_view())}
        assert {title: item.state for title, item in tasks.items()} == expected | {
            "issue": "dropped"
        }
        assert tasks["issue"].body.depends == (first,)
        for title in expected.keys() - {"first"}:
            assert tasks[title].body == TaskAdd(title=title, depends=(first,), review=True)
        courier.space.rebuild_view()


def test_no_character_of_a_secret_can_be_changed_or_dropped() -> None:
    statement = sign(make_invite(Log(0), OLD, "ci", 1))
    invitation = Invitation(space=SPACE, statement=statement, seed=key(OLD).private_bytes_raw())
    secret = encode_secret(invitation)
    assert decode_secret(secret) == invitation
    for at, character in enumerate(secret):
        changed = secret[:at] + ("B" if character == "A" else "A") + secret[at + 1 :]
        for text in (changed, secret[:at], f"{secret[:at]}é{secret[at:]}"):
            with pytest.raises(ValueError, match=r"^it (does not start|is incomplete|was changed)"):
                decode_secret(text)


def test_largest_revocation_fits_in_an_entry() -> None:
    kept = {f"{number:032x}": 2**53 for number in range(KEPT_LOGS_MAX)}
    assert len(encode(sign(make_revoke("x" * 32, START_MS, kept, "\0" * 1024)))) < ENTRY_BYTES_MAX
