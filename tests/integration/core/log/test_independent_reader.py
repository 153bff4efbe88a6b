"""The reader in examples/reader agrees with waggle, which shows that the log format page suffices.

The reader shares no code with waggle, so a change to the format or to the count fails here.
"""

from __future__ import annotations

import ast
import os
import random
import re
import subprocess
import sys
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from tests.conftest import START_MS, Forger, World, git
from tests.support.archives import extract_archive
from tests.support.independent_reader import (
    INVALID,
    READER,
    ROOT,
    UNSUPPORTED,
    Read,
    Team,
    read,
    reader_main,
    team,
)
from tests.support.sync.hostile import ATTACKS

import waggle
from waggle.base.git.libgit2 import Objects
from waggle.base.utils.ids import compute_genesis_hash
from waggle.core.log.format.entry import Agent
from waggle.core.log.format.segment import add_commit_signature
from waggle.core.log.format.sshsig import sign_message
from waggle.core.log.space import Draft, LocalSpace, Runtime
from waggle.core.log.store_creation import initialize_store
from waggle.core.log.view.trust import Trust
from waggle.core.state.question_terms import apply_terms
from waggle.core.state.tasks import TaskAdd, find_task
from waggle.core.votes.votes import Vote
from waggle.core.winners.samples import build_sample
from waggle.core.winners.text_versions import hash_text
from waggle.interfaces.registry import REGISTRY

__all__ = ["read", "reader_main", "team"]

PAGE = ROOT / "docs" / "reference" / "log-format.md"
STORES = sorted((ROOT / "tests" / "stores").rglob("*.tar.xz"))
SEED = bytes(range(32))
TEXTS = ("42", "**42**.", "ANSWER: 42\n\nSix sevens.", "41", "ANSWER: 41\n\nA guess.", "40")


# --- counting ------------------------------------------------------------------------------------


def test_reader_names_the_winner_that_waggle_chooses(team: Team, read: Read) -> None:
    seeds = {team.ask(): seed for seed in range(6)}
    team.sync(*team.devices)
    team.append_unknown_kind("server", "anything")
    # A name can occur on several devices, and an author can answer again.
    for question, seed in seeds.items():
        rng = random.Random(seed)
        for _ in range(rng.randint(3, 9)):
            name = rng.choice(list(team.devices))
            agent = rng.choice(("ann", "bob", "cay"))
            team.answer(name, agent, question, rng.choice(TEXTS))
    team.sync(*team.devices, "laptop")
    for question in seeds:
        assert "leading, but not chosen" in team.compare_winners(read, question)

    team.sync("desktop")
    for question in seeds:
        for agent in ("dan", "eli"):
            team.answer("desktop", agent, question, "42")
            team.devices["desktop"].task.done(question, by=agent)
    team.sync("desktop", "laptop")
    outputs = [team.compare_winners(read, question) for question in seeds]
    assert any("\nchosen: " in output for output in outputs)


def test_commonest_wording_represents_a_conclusion(team: Team, read: Read) -> None:
    question = team.ask()
    texts = {"ann": "paris", "bob": "**Paris**", "cay": "Paris."}
    answers = [team.answer("laptop", agent, question, text) for agent, text in texts.items()]
    team.sync("laptop")
    assert answers[1] in team.compare_winners(read, question)


def test_untrusted_device_neither_answers_nor_chooses(team: Team, read: Read) -> None:
    question = team.ask()
    team.sync("laptop", "stranger")
    for agent in ("ann", "bob"):
        team.answer("stranger", agent, question, "41")
    team.devices["stranger"].task.done(question, by="bob")
    assert team.devices["stranger"].choose(question).answers.chosen, "it trusts itself"
    forged = Trust(replica=team.replicas["stranger"], made=1, operator=team.operator, signature="")
    team.append("stranger", forged)
    team.sync("stranger", "laptop")
    assert "no answer is eligible" in team.compare_winners(read, question)

    answer = team.answer("laptop", "cay", question, "42")
    team.append("stranger", Vote(candidate=answer, score=100, raced=True), "waggle-count")
    team.sync("stranger", "laptop")
    assert team.compare_winners(read, question).splitlines()[1:] == [
        "count: 1; a lead of 2 decides",
        f"leading, but not chosen: {answer}",
    ]
    as_stranger = read(team.hub, "--question", question, "--device", team.replicas["stranger"])
    assert as_stranger.status == UNSUPPORTED, "it chose an answer that it does not trust"


def test_earliest_choice_stands_against_a_later_majority(team: Team, read: Read) -> None:
    question = team.ask(attempts=20)
    team.sync("laptop", "desktop", "server")
    oldest = team.answer("laptop", "ann", question, "41")
    for name, agent in (("laptop", "bob"), ("desktop", "ann"), ("desktop", "bob")):
        team.answer(name, agent, question, "41")
    for agent in ("ann", "bob", "cay", "dan", "eli"):
        team.answer("server", agent, question, "42")
    # Each chooses apart. The desktop's conclusion stands, and the laptop has its oldest answer.
    for name in ("desktop", "server", "laptop"):
        team.devices[name].task.done(question, by="bob")
    team.answer("laptop", "ann", question, "40")  # This does not replace a chosen answer.
    team.sync("desktop", "server", "laptop")
    assert team.compare_winners(read, question).splitlines()[1:] == [
        "count: 5 to 3 to 1; a lead of 2 decides",
        f"chosen: {oldest}",
    ]


@pytest.fixture
def forger(tmp_path: Path) -> Forger:
    git(tmp_path, "init", "-q", "--bare")
    return Forger(Objects(str(tmp_path)), SEED)


@pytest.mark.parametrize(
    ("line", "name"),
    [
        (b'{"at":1,"by":{"name":"a"},"kind":"member.enroll","proof":""}', "member.enroll"),
        (b'{"at":1,"by":{"name":"a"},"kind":"a.b","was":"%b"}' % (b"0" * 64), "re-appended"),
        (b'{"at":%d,"by":{"name":"a"},"kind":"a.b"}' % 2**62, "in the future"),
    ],
    ids=["invited", "re-appended", "future"],
)
def test_reader_stops_at_a_log_with_other_rules(
    tmp_path: Path, forger: Forger, read: Read, line: bytes, name: str
) -> None:
    forger.set_ref(forger.write_segment([line]))
    assert read(tmp_path).status == 0
    outcome = read(tmp_path, "--question", "abcd", "--device", forger.replica)
    assert outcome.status == UNSUPPORTED
    assert name in outcome.err


def test_reader_follows_a_delegation_to_another_operator(
    team: Team, read: Read, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(team.directory / "colleague-config"))
    git(team.directory, "init", "-q", "colleague")
    git(team.directory / "colleague", "remote", "add", "origin", str(team.hub))
    with waggle.open(team.directory / "colleague", init=True) as colleague:
        colleague.init(remote=["origin"])
        colleague.members.trust(team.replicas["stranger"], reason="mine")
        colleague.sync()
    with team.open_store("colleague") as store:
        assert store.config.operators != (team.operator,)
        replica = store.replica
    monkeypatch.setenv("XDG_CONFIG_HOME", os.path.expanduser("~/.config"))
    question = team.ask()
    team.sync("laptop", "stranger")
    for agent in ("ann", "bob"):
        team.answer("stranger", agent, question, "42")
    team.sync("stranger", "laptop")
    assert team.count(read, question).out.endswith("no answer is eligible\n")

    team.laptop.members.trust(replica, operator=True, reason="a colleague")
    team.sync("laptop")
    assert "count: 2;" in team.compare_winners(read, question)


# --- verifying -----------------------------------------------------------------------------------


def test_tampered_log_is_rejected(team: Team, read: Read) -> None:
    question = team.ask()
    team.sync("laptop")
    for agent in ("ann", "bob"):
        team.answer("laptop", agent, question, "42")
        team.sync("laptop")
    hub, objects = team.hub, Objects(str(team.hub))
    replica = team.replicas["laptop"]
    ref = f"refs/waggle/main/{replica}"
    third, second, first = git(hub, "rev-list", "-3", ref).split()
    with team.open_store("laptop") as store:
        own_key = store.owner.get_private_key()

    def rewrite(oid: str, old: str, new: str, key: Ed25519PrivateKey | None = None) -> str:
        """Replace a part of a segment, and sign it again if there is a `key`."""
        commit = objects.read_bytes(oid).replace(old.encode(), new.encode())
        if key:
            unsigned = re.sub(rb"\ngpgsig .*(\n .*)*", b"", commit)
            commit = add_commit_signature(unsigned, sign_message(key, unsigned))
        return objects.write_commit(commit)

    tree = git(hub, "rev-parse", f"{third}^{{tree}}")
    lines = objects.read_file(third, "entries.jsonl").replace(b'"42"', b'"41"')
    changed = objects.write_tree({"entries.jsonl": lines})
    other_key = Ed25519PrivateKey.from_private_bytes(bytes(32))
    early_third = rewrite(third, second, first, own_key)
    cases = [
        (ref, rewrite(third, tree, changed), "the signature does not match"),
        (ref, rewrite(third, tree, changed, own_key), "do not match its hash"),
        (ref, rewrite(third, second, first), "the signature does not match"),
        (ref, early_third, "does not follow"),
        (ref, rewrite(second, first, early_third, own_key), "does not follow"),
        (ref, rewrite(third, "", "", other_key), "foreign signature"),
        (ref, rewrite(third, "\n -----END", "\n \n -----END"), "not canonical"),
        (f"refs/waggle/main/{team.replicas['server']}", third, "another replica"),
        (f"refs/waggle/side/{replica}", third, "another space"),
    ]
    assert read(hub).status == 0
    for name, oid, problem in cases:
        git(hub, "update-ref", name, oid)
        outcome = read(
            hub, "--space", name.split("/")[2], "--question", question, "--device", replica
        )
        assert (outcome.status, outcome.out) == (INVALID, ""), problem
        assert outcome.err.startswith(f"invalid: {name}: ")
        assert problem in outcome.err
        git(hub, "update-ref", ref, third)


def test_logs_that_waggle_refuses_are_rejected(tmp_path: Path, forger: Forger, read: Read) -> None:
    forger.set_ref(forger.write_segment(forger.make_lines(2)))
    assert read(tmp_path).status == 0
    for name, attack in ATTACKS.items():
        if "100 MB" in name:  # It is slow to write, and a smaller one tests the same limit.
            continue
        # git would refuse to point a ref at some of these objects.
        (tmp_path / forger.ref).write_text(f"{attack.make(Forger(forger.objects, SEED))}\n")
        outcome = read(tmp_path)
        assert outcome.status == INVALID, name
        assert outcome.err.startswith(f"invalid: {forger.ref}: "), name


def test_repository_without_logs_does_not_verify(tmp_path: Path, read: Read) -> None:
    git(tmp_path, "init", "-q")
    assert read(tmp_path).status == INVALID


WITHOUT_MAIN_LOG = {"local_only.tar.xz", "table.tar.xz"}
"""These stores have never written a log segment in the space `main`."""


@pytest.mark.parametrize(
    "archive",
    [path for path in STORES if path.name not in WITHOUT_MAIN_LOG],
    ids=lambda path: path.name.partition(".")[0],
)
def test_released_store_verifies(tmp_path: Path, read: Read, archive: Path) -> None:
    extract_archive(archive, tmp_path)
    clone = tmp_path / "one"
    tips = git(clone, "for-each-ref", "--format=%(subject)", "refs/waggle/main/").splitlines()
    entries = sum(int(re.findall(r"-(\d+):", subject)[0]) for subject in tips)
    outcome = read(clone)
    assert outcome.status == 0, outcome
    assert outcome.out == f"verified logs: {len(tips)}, entries: {entries}\n"


# --- the reader and the page ---------------------------------------------------------------------


def test_reader_imports_nothing_of_waggle() -> None:
    imported = set()
    for node in ast.walk(ast.parse(READER.read_text("utf-8"))):
        if isinstance(node, ast.Import):
            imported.update(alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            imported.add(node.module)
    packages = {name.partition(".")[0] for name in imported}
    assert packages - sys.stdlib_module_names == {"cryptography"}
    assert "importlib" not in packages


def write_example(world: World) -> tuple[str, dict[str, str], str]:
    """Have waggle write the page's example, and return its lines, its values and its commit."""
    repository = world.create_repository()
    runtime = Runtime(now_ms=lambda: START_MS, entropy=lambda size: bytes(range(size)))
    initialize_store(repository, runtime)
    with LocalSpace(repository, "main", REGISTRY, runtime) as store:
        body = apply_terms(TaskAdd(title="What is 6 * 7?", wants_answer=True), lead=1)
        question = store.append(Draft(body=body), Agent(name="pat")).id
        task = find_task(store.refresh_view(), question)
        sample = build_sample(task, "42", hash_text(task.prompt, ""))
        answer = store.append(Draft(body=sample), Agent(name="ann")).id
        (segment,) = store.commit_journal()
        values = {
            "`KEY`": store.owner.get_private_key().public_key().public_bytes_raw().hex(),
            "`REPLICA`": store.replica,
            "`h(0)`": compute_genesis_hash("main", store.replica),
            "The id of entry 1": question,
            "The id of entry 2": answer,
            "The id of the commit": segment.oid,
        }
        lines = store.objects.read_file(segment.oid, "entries.jsonl").decode()
        return lines, values, store.objects.read_bytes(segment.oid).decode()


def test_example_on_the_page_is_what_waggle_writes(world: World) -> None:
    lines, values, commit = write_example(world)
    page = PAGE.read_text("utf-8")
    assert f"```json\n{lines}```" in page
    assert f"```text\n{commit}```" in page
    for name, value in values.items():
        assert f"| {name} | `{value}` |" in page

    question, device = values["The id of entry 1"], values["`REPLICA`"]
    command = [sys.executable, READER, "one", "--question", question, "--device", device]
    output = subprocess.check_output(command, cwd=world.directory, text=True)
    assert output.endswith(f"leading, but not chosen: {values['The id of entry 2']}\n")
