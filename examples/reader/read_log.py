"""Verify waggle's logs, and name the winner of a question with a lead, without waggle.

    python read_log.py REPOSITORY
    python read_log.py REPOSITORY --question ID --operator "ssh-ed25519 AAAA..." --device REPLICA

This follows docs/reference/log-format.md, and needs git and the `cryptography` package. It exits
with 1 if a log is invalid, and with 3 at anything that it does not implement. Of an entry's own
fields it checks only the types of those that it reads, whereas waggle skips an entry that breaks
the type or limit of any field.
"""

from __future__ import annotations

import argparse
import base64
import json
import re
import subprocess
import sys
import time
from collections import Counter
from dataclasses import dataclass
from hashlib import blake2b, sha512
from subprocess import PIPE
from typing import Any, NoReturn

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

STATEMENT = re.compile(
    r"space: (.*)\nreplica: (.*)\nfirst: ([0-9]{1,15})\nlast: ([0-9]{1,15})\nhash: (.*)\n"
)
SIGNATURE_HEADER = re.compile(rb"\ngpgsig (.*(?:\n .*)*)")
TICKED_CHECKBOX = re.compile(r"^([ \t>]*(?:[-*+]|\d{1,9}[.)])[ \t]+)\[[xX]\]", re.MULTILINE)
MIB = 1024 * 1024
DRIFT_MS_MAX = 300_000
HARMLESS_KINDS = re.compile(r"task\.(add|claim)|(run|ask|checkpoint)\..*")
"""The kinds that can mention a question or an answer without affecting the count."""
Process = subprocess.Popen[bytes]


class InvalidLogError(Exception):
    """A log breaks the format."""


class UnsupportedError(Exception):
    """The result may depend on a rule that this reader does not implement."""


@dataclass
class Entry:
    """A verified line of a log."""

    id: str
    replica: str
    at: int
    kind: str
    name: str
    fields: dict[str, Any]

    def get(self, field: str, default: Any) -> Any:  # noqa: ANN401 - a JSON value
        """Return `field`, which must have the type of `default` if it is present."""
        value = self.fields.get(field, default)
        if type(value) is not type(default):
            raise UnsupportedError(f"the value of `{field}` in entry {self.id}")
        return value


def require(condition: object, problem: str) -> None:
    """Raise InvalidLogError with `problem` unless `condition` holds."""
    if not condition:
        raise InvalidLogError(problem)


# --- signatures ----------------------------------------------------------------------------------


def encode_strings(*items: bytes) -> bytes:
    """Return `items` as SSH strings, each after its length."""
    return b"".join(len(item).to_bytes(4, "big") + item for item in items)


def verify_signature(text: str, namespace: bytes, message: bytes) -> bytes:
    """Return the raw public key that made the signature `text`, or raise ValueError."""
    rows = text.strip().split("\n")
    blob = base64.b64decode("".join(rows[1:-1]))
    key = blob[33:65]
    signature = blob[-64:]
    fields = encode_strings(namespace, b"", b"sha512")

    # Building the only allowed encoding is simpler than parsing, and refuses every other one.
    public = encode_strings(encode_strings(b"ssh-ed25519", key))
    signed = encode_strings(encode_strings(b"ssh-ed25519", signature))
    encoded = base64.b64encode(b"SSHSIG\0\0\0\1" + public + fields + signed).decode()
    wrapped = re.findall(".{1,70}", encoded)
    if rows != ["-----BEGIN SSH SIGNATURE-----", *wrapped, "-----END SSH SIGNATURE-----"]:
        raise ValueError("the signature is not canonical")

    payload = b"SSHSIG" + fields + encode_strings(sha512(message).digest())
    try:
        Ed25519PublicKey.from_public_bytes(key).verify(signature, payload)
    except InvalidSignature:
        raise ValueError("the signature does not match the content") from None
    return key


def find_signing_replica(commit: bytes) -> str:
    """Return the replica that signed `commit`."""
    header, _, message = commit.partition(b"\n\n")
    field = SIGNATURE_HEADER.search(header)
    if field is None:
        raise InvalidLogError("a segment is not signed")
    text = field[1].replace(b"\n ", b"\n").decode()
    unsigned = header[: field.start()] + header[field.end() :] + b"\n\n" + message
    key = verify_signature(text, b"git", unsigned)
    return blake2b(b"waggle replica\0" + key, digest_size=16).hexdigest()


# --- lines ---------------------------------------------------------------------------------------


def measure_depth(value: object) -> int:
    """Return how deeply arrays and objects are nested in `value`."""
    if isinstance(value, dict):
        value = list(value.values())
    if not isinstance(value, list):
        return 0
    return 1 + max(map(measure_depth, value), default=0)


def refuse_constant(name: str) -> NoReturn:
    """Refuse `NaN` and `Infinity`, which Python's parser would accept."""
    raise InvalidLogError(f"{name} is not JSON")


def parse_line(line: bytes, entry_id: str, replica: str) -> Entry:
    """Return the entry in `line`, after checking its envelope."""
    require(len(line) <= 65_536, "a line is too long")
    fields = json.loads(line.decode(), parse_constant=refuse_constant)
    require(
        isinstance(fields, dict) and measure_depth(fields) <= 32,
        "a line is no object, or is nested too deeply",
    )
    json.dumps(fields, ensure_ascii=False).encode()  # This fails on an unpaired surrogate.
    at = fields.get("at")
    require(type(at) is int and at < 2**63, "a line has no valid timestamp")
    require(line.startswith(b'{"at":%d,' % at), "a line does not start with its timestamp")
    require(line.endswith(b"}"), "a line does not end with its object")
    by = fields.get("by")
    require(isinstance(by, dict) and by.get("name") and fields.get("kind"), "a line is incomplete")
    texts = [(by.get(name), ".{1,128}") for name in ("name", "session", "model", "vendor")]
    texts.append((fields["kind"], r"(?=.{1,64}\Z)[a-z]+(\.[a-z_]+)+"))
    texts.append((fields.get("key"), ".{0,256}"))
    texts.append((fields.get("was"), "[0-9a-f]{64}"))
    for text, pattern in texts:
        is_valid = isinstance(text, str) and re.fullmatch(pattern, text, re.DOTALL)
        require(text is None or is_valid, f"a line's envelope has the invalid value {text!r}")
    return Entry(entry_id, replica, at, fields["kind"], by["name"], fields)


# --- logs ----------------------------------------------------------------------------------------


def read_object(git: Process, kind: str, name: str, bytes_max: int) -> bytes:
    """Return the object `name` from `git cat-file --batch`."""
    if git.stdin is None or git.stdout is None:
        raise TypeError("git needs pipes")
    git.stdin.write(f"{name}\n".encode())
    git.stdin.flush()
    header = git.stdout.readline().decode().split()  # the id, the kind and the size
    require(header[1:2] == [kind], f"the {kind} {name} is missing")
    size = int(header[2])
    require(size <= bytes_max, f"the {kind} {name} is too large")
    return git.stdout.read(size + 1).removesuffix(b"\n")


def list_segments(git: Process, oid: str) -> list[tuple[str, bytes, re.Match[str]]]:
    """Return the id, the commit and the statement of each segment up to `oid`, oldest first."""
    segments = []
    while True:
        commit = read_object(git, "commit", oid, MIB)
        header, _, message = commit.partition(b"\n\n")
        statement = STATEMENT.fullmatch(message.decode().partition("\n\n")[2])
        if statement is None:
            raise InvalidLogError(f"commit {oid} is not a segment")
        segments.append((oid, commit, statement))
        parent = re.search(rb"\nparent ([0-9a-f]{40})", header)
        # The parents of the first segment are attached commits.
        if int(statement[3]) == 1 or parent is None:
            return segments[::-1]
        oid = parent[1].decode()


def read_log(git: Process, space: str, replica: str, tip: str) -> list[Entry]:
    """Verify the log that ends at the segment `tip`, and return its entries."""
    entries: list[Entry] = []
    chain = blake2b(f"waggle/1\0{space}\0{replica}".encode(), digest_size=32).digest()
    previous_at = 0
    for oid, commit, statement in list_segments(git, tip):
        stated_space, stated_replica, first, last, stated_hash = statement.groups()
        require(stated_space == space, f"segment {oid} belongs to another space")
        require(stated_replica == replica, f"segment {oid} belongs to another replica")
        require(find_signing_replica(commit) == replica, f"segment {oid} has a foreign signature")
        require(int(first) == len(entries) + 1, f"segment {oid} does not follow the previous one")
        read_object(git, "tree", f"{oid}^{{tree}}", MIB)
        blob = read_object(git, "blob", f"{oid}:entries.jsonl", 4 * MIB)
        *lines, rest = blob.split(b"\n")
        require(not rest and 1 <= len(lines) <= 4096, f"segment {oid} is truncated or too long")
        for line in lines:
            chain = blake2b(chain + line, digest_size=32).digest()
            entry = parse_line(line, chain.hex(), replica)
            require(entry.at > previous_at, f"the clock does not advance in segment {oid}")
            previous_at = entry.at
            entries.append(entry)
        require(int(last) == len(entries), f"segment {oid} miscounts its lines")
        require(chain.hex() == stated_hash, f"the lines of segment {oid} do not match its hash")
    return entries


def list_logs(command: list[str], space: str) -> dict[str, str]:
    """Return the newest segment of each log of `space`, by ref. `command` starts git."""
    listing = [*command, "for-each-ref", "--format=%(objectname) %(refname)"]
    completed = subprocess.run(listing, capture_output=True, errors="replace", check=False)
    require(completed.returncode == 0, completed.stderr.strip())
    logs = {}
    for row in completed.stdout.splitlines():
        tip, _, ref = row.partition(" ")
        if ref.startswith(f"refs/waggle/_archive/{space}/"):
            raise UnsupportedError(f"the archive {ref}")
        if ref.startswith((f"refs/waggle-fork,{space},", f"refs/waggle-fork/{space}/")):
            raise UnsupportedError(f"the fork {ref}")
        if ref.startswith(f"refs/waggle/{space}/"):
            logs[ref] = tip
    require(logs, f"there is no log under refs/waggle/{space}/")
    return logs


def read_space(repository: str, space: str) -> list[Entry]:
    """Verify every log of `space`, and return all entries, oldest first."""
    # Replacement refs would make git show other objects than those that were signed.
    command = ["git", "--no-replace-objects", "-C", repository]
    logs = list_logs(command, space)
    entries = []
    with subprocess.Popen([*command, "cat-file", "--batch"], stdin=PIPE, stdout=PIPE) as git:
        for ref, tip in logs.items():
            replica = ref.removeprefix(f"refs/waggle/{space}/")
            try:
                entries += read_log(git, space, replica, tip)
            except (InvalidLogError, ValueError, RecursionError) as error:
                raise InvalidLogError(f"{ref}: {error}") from error
    return sorted(entries, key=lambda entry: (entry.at, entry.id))


# --- trust ---------------------------------------------------------------------------------------


def is_validly_signed(entry: Entry, space: str) -> bool:
    """Return whether the operator that a `member.trust` or `member.hear` names has signed it."""
    replica = entry.get("replica", "")
    made = str(entry.get("made", 0))
    detail = entry.get("signer", "") if entry.kind == "member.hear" else ""
    parts = ["waggle decree", entry.kind, space, replica, detail, made, entry.get("reason", "")]
    message = "\n".join(parts).encode()
    try:
        key = verify_signature(entry.get("signature", ""), b"waggle-decree", message)
    except ValueError:
        return False
    public = base64.b64encode(encode_strings(b"ssh-ed25519", key)).decode()
    return bool(entry.fields["operator"] == f"ssh-ed25519 {public}")


def find_first_operator(entries: list[Entry], replica: str) -> str:
    """Return the key that has signed the first statement in the log of `replica`, or ""."""
    for entry in entries:
        if entry.replica == replica and "signature" in entry.fields and entry.get("operator", ""):
            return str(entry.fields["operator"])
    return ""


def add_delegated_operators(entries: list[Entry], space: str, operators: list[str]) -> list[str]:
    """Return `operators` and the keys to which they delegate, provided that they distrust none."""
    latest: dict[str, tuple[int, str]] = {}
    for entry in entries:
        is_delegation = entry.kind == "member.hear" and entry.fields.get("operator") in operators
        if is_delegation and is_validly_signed(entry, space):
            replica = entry.get("replica", "")
            delegation = (entry.get("made", 0), entry.get("signer", ""))
            latest[replica] = max(delegation, latest.get(replica, delegation))
    delegated = []
    for replica, (_, signer) in latest.items():
        if key := signer or find_first_operator(entries, replica):
            delegated.append(key)
    return operators + delegated


def find_trusted_replicas(entries: list[Entry], space: str, operators: list[str]) -> set[str]:
    """Return the replicas that `operators` trust, provided that every entry is accepted as is."""
    operators = add_delegated_operators(entries, space, operators)
    trusted = set()
    for entry in entries:
        if entry.at >> 16 > time.time() * 1000 + DRIFT_MS_MAX:
            raise UnsupportedError(f"entry {entry.id}, which is in the future")
        if entry.fields.get("was"):
            raise UnsupportedError(f"the re-appended entry {entry.id}")
        is_by_operator = entry.fields.get("operator") in operators
        if entry.kind == "member.trust":
            if is_by_operator and is_validly_signed(entry, space):
                trusted.add(entry.get("replica", ""))
        elif entry.kind == "member.hear":
            continue
        elif entry.kind == "member.enroll" or (entry.kind.startswith("member.") and is_by_operator):
            raise UnsupportedError(f"the {entry.kind} in entry {entry.id}")
    return trusted


# --- counting ------------------------------------------------------------------------------------


def find_question(entries: list[Entry], prefix: str) -> Entry:
    """Return the question whose id starts with `prefix`, if only its lead decides it."""
    tasks = [entry for entry in entries if entry.kind == "task.add" and entry.id.startswith(prefix)]
    if len(tasks) != 1:
        raise UnsupportedError(f"the id {prefix}, which matches {len(tasks)} tasks")
    question = tasks[0]
    if not (question.get("wants_answer", default=False) and question.get("lead", 0) > 0):
        raise UnsupportedError("a task that is no question with a lead")
    for field in ("check", "has_check_function", "depends", "review", "rule"):
        if question.fields.get(field):
            raise UnsupportedError(f"a question with `{field}`")
    step = question.fields.get("step")
    if step and sum(entry.fields.get("step") == step for entry in entries) > 1:
        raise UnsupportedError("a step that has several tasks")
    if question.get("prompt", "").endswith("kept with this task as prompt.md]"):
        raise UnsupportedError("a prompt that is attached as a file")
    return question


def hash_text(question: Entry, note: str) -> str:
    """Return the text hash of `question` with a `note` of at most one word."""
    prompt = question.get("prompt", "") or question.get("title", "")
    words = TICKED_CHECKBOX.sub(r"\1[ ]", prompt).split()
    return blake2b(f"{' '.join(words)}\n{note}".encode(), digest_size=16).hexdigest()


def is_current_answer(candidate: Entry, question: Entry) -> bool:
    """Return whether `candidate` is a well-formed answer to the current text of `question`."""
    files = candidate.get("files", [])
    has_text = files == ["waggle-answer.md"] or (not files and candidate.get("text", ""))
    if not has_text or candidate.get("commit", "") or candidate.get("malformed", ""):
        return False
    if not (candidate.get("conclusion", []) and candidate.get("result", "")):
        raise UnsupportedError(f"answer {candidate.id}, which has no conclusion")
    hashes = {"", hash_text(question, ""), hash_text(question, "\0")}
    return candidate.get("text_hash", "") in hashes


def is_superseded(answer: Entry, candidates: list[Entry]) -> bool:
    """Return whether the author of `answer` has replaced it with one of `candidates`."""
    for other in candidates:
        is_same_author = (other.replica, other.name) == (answer.replica, answer.name)
        may_replace = other.get("raced", default=False) >= answer.get("raced", default=False)
        if is_same_author and may_replace and other.get("supersedes", "") == answer.id:
            return True
    return False


def is_choice(entry: Entry) -> bool:
    """Return whether `entry` records that a device has chosen an answer."""
    if entry.kind != "vote.cast" or entry.name != "waggle-count":
        return False
    return bool(entry.get("raced", default=False) and entry.get("score", 0) > 50)


def is_bookkeeping(entry: Entry) -> bool:
    """Return whether `entry` only ends an attempt, or copies a choice into its task's state."""
    if entry.kind != "task.edit":
        return False
    written = entry.fields.keys() - {"at", "by", "kind", "key", "task", "over"}
    if not written:
        return True
    is_progress = written <= {"state", "result"} and entry.fields.get("state") in ("open", "done")
    return is_progress and entry.name.startswith("worker-")


def collect_evidence(
    entries: list[Entry], question: Entry, trusted: set[str]
) -> tuple[list[Entry], dict[str, int]]:
    """Return the trusted candidates of `question`, and when each that has a choice first got it."""
    published = [entry for entry in entries if entry.kind == "candidate.publish"]
    published = [entry for entry in published if entry.fields.get("task") == question.id]
    candidates = [entry for entry in published if entry.replica in trusted]
    subjects = {question.id} | {entry.id for entry in published}
    chosen_at: dict[str, int] = {}
    for entry in entries:
        mentioned = subjects.intersection(re.findall("[0-9a-f]{64}", json.dumps(entry.fields)))
        if not mentioned or entry.kind == "candidate.publish":
            continue
        if entry.kind == "vote.cast" and entry.replica not in trusted:
            continue
        if is_choice(entry) and entry.get("candidate", "") in [item.id for item in candidates]:
            chosen_at.setdefault(entry.get("candidate", ""), entry.at)
        elif not (HARMLESS_KINDS.fullmatch(entry.kind) or is_bookkeeping(entry)):
            # Even a kind that waggle skips today might decide the question in a later version.
            raise UnsupportedError(f"the {entry.kind} in entry {entry.id}")
    return candidates, chosen_at


def read_wording(answer: Entry) -> str:
    """Return the conclusion of `answer` without its decoration, or its id if it is in a file."""
    if answer.get("files", []):
        return answer.id
    start, end = answer.fields["conclusion"]
    conclusion: str = answer.get("text", "")[start:end]
    text = remove_decoration(conclusion) or conclusion
    if not text.startswith(("{", "[")):
        return text
    try:
        return json.dumps(json.loads(text, parse_float=read_number), sort_keys=True)
    except ValueError:
        return text


def read_number(text: str) -> float:
    number = float(text)
    return int(number) if number.is_integer() and abs(number) < 2**53 else number


def remove_decoration(text: str) -> str:
    if "\n" in text:
        return text
    for _ in range(2):
        text = re.sub(r"(?<=[^.\s])\.$", "", text.strip())
        if code := re.fullmatch(r"(`{1,3})([^*`]+)\1", text):
            return code[2].strip()
        text = re.sub(r"^(\*{1,3})([^*`]+)\1$|^([^*]*[^*/\s])\*\*$", r"\2\3", text)
    return text.strip()


def report_winner(entries: list[Entry], question: Entry, trusted: set[str]) -> None:
    """Print the count for `question`, and the answer that is chosen or else leads."""
    candidates, chosen_at = collect_evidence(entries, question, trusted)
    current = [item for item in candidates if is_current_answer(item, question)]
    eligible = [
        item for item in current if item.id in chosen_at or not is_superseded(item, candidates)
    ]
    groups: dict[str, list[Entry]] = {}
    samples = {}
    results_by_wording: dict[str, str] = {}
    for answer in eligible:
        result = results_by_wording.setdefault(read_wording(answer), answer.get("result", ""))
        groups.setdefault(result, []).append(answer)
        samples[answer.replica, answer.name] = result  # An author's newest answer remains.
    counts = Counter(samples.values())
    ranked = sorted(groups, key=lambda result: -counts[result])  # Ties stay oldest first.
    score = " to ".join(str(counts[result]) for result in ranked)
    print(f"count: {score or 0}; a lead of {question.get('lead', 0)} decides")

    choices = [answer for answer in eligible if answer.id in chosen_at]
    if choices:
        earliest = min(choices, key=lambda answer: (chosen_at[answer.id], answer.id))
        agreeing = [item for item in choices if item.fields["result"] == earliest.fields["result"]]
        print("chosen:", agreeing[0].id)
    elif ranked:
        leading = groups[ranked[0]]
        wordings = Counter(map(read_wording, leading))
        commonest = max(leading, key=lambda answer: wordings[read_wording(answer)])
        print("leading, but not chosen:", commonest.id)
    else:
        print("no answer is eligible")


def main(arguments: list[str]) -> int:
    """Run the reader, and return its exit status."""
    parser = argparse.ArgumentParser(description="Verify waggle's logs, and count a question.")
    parser.add_argument("repository", help="a clone or a bare repository that has the logs")
    parser.add_argument("--space", default="main")
    parser.add_argument("--question", help="the id of a question with a lead, or its start")
    parser.add_argument("--operator", action="append", default=[], help="an operator's public key")
    parser.add_argument("--device", help="the replica to read as, which trusts itself")
    options = parser.parse_args(arguments)
    if options.question and not (options.operator or options.device):
        parser.error("--question needs --operator or --device, which say whom to trust")
    operators = [" ".join(key.split()[:2]) for key in options.operator]  # without their comments
    try:
        entries = read_space(options.repository, options.space)
        replicas = {entry.replica for entry in entries}
        print(f"verified logs: {len(replicas)}, entries: {len(entries)}")
        if options.question:
            trusted = find_trusted_replicas(entries, options.space, operators)
            if options.device:
                trusted.add(options.device)
            report_winner(entries, find_question(entries, options.question), trusted)
    except InvalidLogError as error:
        print(f"invalid: {error}", file=sys.stderr)
        return 1
    except UnsupportedError as error:
        print(f"stopped: this reader cannot handle {error}", file=sys.stderr)
        return 3
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
