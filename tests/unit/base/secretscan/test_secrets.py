from __future__ import annotations

import base64
import email
import hashlib
import http
import json
import random
import re
import subprocess
import sys
import uuid
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
from hypothesis import given
from hypothesis import strategies as st

import waggle
from waggle.base.secretscan import assignments, scanner
from waggle.base.secretscan.assignments import CHUNK_CHARS_MAX, OVERLAP_CHARS
from waggle.base.secretscan.scanner import (
    FINDINGS_MAX,
    UNSCANNED_RULE,
    WRAPPED_TOKENS_MAX,
    DiffFormatError,
    SecretFinding,
    scan_diff,
    scan_text,
)

if TYPE_CHECKING:
    from collections.abc import Callable

ALNUM = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"
RNG = random.Random(20)


def make_random_string(length: int, alphabet: str = ALNUM) -> str:
    return "".join(RNG.choices(alphabet, k=length))


def make_jwt() -> str:
    parts = ({"alg": "HS256", "typ": "JWT"}, {"sub": "1234567890"})
    head = [base64.urlsafe_b64encode(json.dumps(part).encode()).rstrip(b"=") for part in parts]
    return b".".join([*head, base64.urlsafe_b64encode(b"x" * 33)]).decode()


# Every secret is assembled at run time, so that this file contains none.
AWS = "AK" + "IA" + make_random_string(16, ALNUM[:26])
SECRETS = [
    ("AWS Access Key", AWS),
    ("AWS Access Key", "aws_secret_" + f"access_key = '{make_random_string(40)}'"),
    ("Anthropic API Key", "sk-" + "ant-api03-" + make_random_string(93) + "AA"),
    ("Artifactory Credentials", "x=AK" + "C" + make_random_string(20)),
    ("Authorization Header", "Authorization: " + f"Bearer {make_random_string(32)}"),
    (
        "Authorization Header",
        "curl -H 'author" + f"ization: Basic {make_random_string(24)}' localhost",
    ),
    ("Azure Storage Account access key", "Account" + "Key=" + make_random_string(86) + "=="),
    ("Basic Auth Credentials", "https://me:" + "hunter2xyz" + "@example.com/x"),
    ("Basic Auth Credentials", "redis://:" + "hunter2xyz" + "@localhost/0"),
    (
        "Discord Bot Token",
        "M" + make_random_string(23) + "." + make_random_string(6) + "." + make_random_string(27),
    ),
    ("Encrypted Private Key", "-----BEGIN ENCRYPTED PRIVATE" + " KEY-----"),
    ("GitHub Token", "gh" + "p_" + make_random_string(36)),
    ("GitHub Token", "gho" + "_" + make_random_string(36)),
    ("GitHub Token", "github" + "_pat_" + make_random_string(22) + "_" + make_random_string(59)),
    ("GitLab Token", "glp" + "at-" + make_random_string(20)),
    ("Google API Key", "AI" + "za" + make_random_string(35)),
    ("Hugging Face Token", "hf" + "_" + make_random_string(34, ALNUM[:52])),
    ("JSON Web Token", "token: " + make_jwt()),
    ("Mailchimp Access Key", make_random_string(32, "0123456789abcdef") + "-us" + "12"),
    ("NPM tokens", "//registry.npmjs.org/:_auth" + "Token=npm_" + make_random_string(36)),
    ("NPM tokens", "np" + "m_" + make_random_string(36)),
    ("OpenAI Token", "sk-" + make_random_string(20) + "T3Blbk" + "FJ" + make_random_string(20)),
    ("OpenAI Token", "sk-" + "proj-" + make_random_string(80)),
    ("Private Key", "-----BEGIN RSA PRIVATE" + " KEY-----"),
    ("Private Key", "-----BEGIN OPENSSH PRIVATE" + " KEY-----"),
    ("Private Key", base64.b64encode(b"-----BEGIN PRIVATE" + b" KEY-----\nMII").decode()),
    ("Private Key", base64.b64encode(b"-----BEGIN EC PRIVATE" + b" KEY-----\nMHc").decode()),
    ("Private Key", "MIIE" + "vQIBADANBgkqhkiG9w0BAQEFAASC" + make_random_string(30)),
    ("PyPI Token", "pypi-" + "AgEIcHlwaS5vcmc" + make_random_string(80)),
    ("Secret Keyword", "password" + ' = "hunter2xyz"'),
    ("Secret Keyword", "{'api_" + "key': 'a1b2c3d4e5f6a7b8'}"),
    (
        "Secret Keyword",
        "AWS_SECRET_ACCESS" + f"_KEY={make_random_string(20)}/{make_random_string(19)}",
    ),
    ("Secret Keyword", "docker run -e DB_PASS" + "WORD=hunter2xyz postgres"),
    ("Secret Keyword", "pass" + "word: hunter2xyz"),
    ("Secret Keyword", "  client-sec" + "ret: 9f8e7d6c5b4a39281706"),
    ("SendGrid API Key", "SG" + "." + make_random_string(22) + "." + make_random_string(43)),
    ("Session Cookie", "Set-Coo" + f"kie: theme=dark; session={make_random_string(32)}; HttpOnly"),
    ("Slack Token", "xo" + "xb-123456789012-" + make_random_string(24, ALNUM[26:])),
    (
        "Slack Token",
        "https://hooks.slack.com" + "/services/T12345678/B12345678/" + make_random_string(24),
    ),
    (
        "Slack Token",
        "xa" + "pp-1-A0123456789-1234567890123-" + make_random_string(32, "0123456789abcdef"),
    ),
    ("Square OAuth Secret", "sq0" + "csp-" + make_random_string(43)),
    ("Stripe Access Key", "sk_" + "live_" + make_random_string(24)),
    ("Telegram Bot Token", "1234567890" + ":AA" + make_random_string(33)),
    ("Twilio API Key", "S" + "K" + make_random_string(32, ALNUM[26:])),
]

INNOCENT = [
    'password = os.environ["X"]',
    "password = os.environ['DB_PASSWORD_2']",
    "password = getpass()",
    'password = getpass("Password for user1: ")',
    "token: str",
    'token = request.headers["X-Token-1"]',
    "def login(user: str, password: str = '') -> None:",
    'password = "secret"',
    'password = "password123"',
    'secret_name = "my-secret-v2"',
    'api_key = "YOUR_API_KEY_1"',
    'api_key = "${API_KEY_2}"',
    'private_key = "/home/user1/.ssh/id_ed25519"',
    'assert password == "wrong password 1"',
    "https://user:password@example.com",
    "https://user:{password}@example.com",
    "https://user:<pass1>@example.com",
    "https://user:%s@example.com",
    "https://user:***@example.com",
    "https://user:xxxx@example.com",
    "https://user:1234@example.com",
    'password = "vault://kv2/database/main"',
    "DB_PASSWORD=vault://kv2/database/main",
    "AK" + "IAIOSFODNN7" + "EXAMPLE",
    "https://example.com:8080/a@b",
    hashlib.sha256(b"x").hexdigest(),
    "id: " + hashlib.sha256(b"y").hexdigest(),
    "1700000000:" + hashlib.sha256(b"z").hexdigest(),
    "commit " + hashlib.sha1(b"x", usedforsecurity=False).hexdigest(),
    str(uuid.UUID(int=2**127 + 12345)),
    "integrity sha512-" + base64.b64encode(hashlib.sha512(b"x").digest()).decode(),
    'checksum = "' + hashlib.sha256(b"w").hexdigest() + '"',
    "--hash=sha256:" + hashlib.sha256(b"v").hexdigest(),
    "-----BEGIN SSH SIGNATURE-----",
    "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAA" + make_random_string(44) + " me@host",
    "-----BEGIN PUBLIC KEY-----",
    "-----BEGIN CERTIFICATE-----",
    base64.b64encode(b"-----BEGIN CERTIFICATE-----\nMIIC").decode(),
    "password: str | None = None",
    "password: ${DB_PASSWORD_2}",
    "token: Int64Type",
    "auth = settings.oauth2_backend",
    "KEY_FILE=server1.pem",
    "MAX_TOKENS=200000",
    "Authorization: Bearer YOUR_TOKEN_HERE",
    "Cookie: theme=dark; language=en",
]


@pytest.mark.parametrize("between", ["\n", "\\\n", "\r\n    ", "\n> "])
def test_wrapped_token_is_reported_on_its_first_line(between: str) -> None:
    token = "gh" + "p_" + make_random_string(36)
    text = f"first\nit printed {token[:15]}{between}{token[15:30]}{between}{token[30:]} then\nlast"
    assert scan_text(text, location="x") == (SecretFinding(place="x", line=2, rule="GitHub Token"),)


def test_local_secret_is_found_without_pattern() -> None:
    local_secrets = {"correct-horse-7": "VAULT_PASS"}
    text = "first\nit asked for correct-\n  horse-7, and got it\n"
    findings = (SecretFinding(place="x", line=2, rule="the value of VAULT_PASS"),)
    assert scan_text(text, location="x", local_secrets=local_secrets) == findings
    diff = (
        "diff --git a/f b/f\n--- a/f\n+++ b/f\n@@ -1 +7 @@\n-correct-horse-7\n+x correct-horse-7\n"
    )
    assert [
        (finding.place, finding.line) for finding in scan_diff(diff, local_secrets=local_secrets)
    ] == [("f", 7)]


def find_rules(text: str) -> list[str]:
    return [finding.rule for finding in scan_text(text, location="x")]


@pytest.mark.parametrize(("rule", "secret"), SECRETS)
def test_secret_is_reported_by_line_and_never_echoed(rule: str, secret: str) -> None:
    findings = scan_text(f"first\n  {secret}\nlast", location="message")
    assert SecretFinding(place="message", line=2, rule=rule) in findings
    assert {(finding.place, finding.line) for finding in findings} == {("message", 2)}
    assert secret not in repr(findings)


@pytest.mark.parametrize(("rule", "secret"), SECRETS)
def test_comments_cannot_disable_scanning(rule: str, secret: str) -> None:
    for pragma in ("pragma: allowlist secret", "pragma: allowlist nextline secret"):
        assert rule in find_rules(f"# {pragma}\n{secret}  # {pragma}")


@pytest.mark.parametrize("text", INNOCENT)
def test_ordinary_lines_have_no_findings(text: str) -> None:
    assert find_rules(text) == []


def test_bulk_signatures_and_hashes_have_no_findings() -> None:
    blocks = [base64.encodebytes(RNG.randbytes(300)).decode() for _ in range(500)]
    assert find_rules("\n".join(blocks)) == []
    assert find_rules("\n".join(RNG.randbytes(32).hex() for _ in range(5_000))) == []


@pytest.mark.slow
@pytest.mark.parametrize("package", [waggle, email, http], ids=lambda package: package.__name__)
def test_ordinary_code_has_no_findings(package: object) -> None:
    root = Path(str(vars(package)["__file__"])).parent
    for path in root.rglob("*.py"):
        assert scan_text(path.read_text(encoding="utf-8"), location=str(path)) == ()


@pytest.mark.parametrize("offset", [0, CHUNK_CHARS_MAX - 20, CHUNK_CHARS_MAX - OVERLAP_CHARS - 9])
def test_long_line_is_scanned_in_overlapping_chunks(offset: int) -> None:
    for rule, secret in SECRETS:
        if rule != "Secret Keyword":
            line = "- " * (offset // 2) + secret + " -" * 20_000
            assert rule in find_rules(line), rule


HOSTILE = {
    "jwt": "eyJ" * 333_000,
    "npm": ("/" * 4_000 + "/:_auth" + "Token=\n") * 250,
    "openai": ("sk-" + "a" * 21 + "T3Blbk" + "FJ-") * 30_000,
    "pypi": "pypi-AgEIcHlwaS5vcmc" * 50_000,
    "keyword": ("secret" * 160 + '"x\n') * 1_000,
    "urls": "://a:b" * 160_000,
    "slack": "xoxb-1" * 160_000,
    "words": "password" * 120_000,
    "names": "password_" * 100 * 1_000 + "='",
    "spaces": ("password" + " " * 900 + "\n") * 1_000,
}


@pytest.mark.slow
@pytest.mark.parametrize("name", HOSTILE)
def test_adversarial_text_cannot_hide_secret(name: str) -> None:
    assert "AWS Access Key" in find_rules(f"{HOSTILE[name]}\n{AWS}")


def test_a_secret_is_found_at_the_end_of_a_megabyte() -> None:
    body = "".join(
        f"+    {make_random_string(12)} = call({make_random_string(20)!r}, "
        f'path="src/{make_random_string(8)}.py")  # secret of {n}\n'
        for n in range(12_000)
    )
    diff = f"diff --git a/x b/x\n--- a/x\n+++ b/x\n@@ -0,0 +1,12000 @@\n{body}+{AWS}"
    diff = diff.replace("+1,12000", "+1,12001")
    assert len(diff) > 1_000_000
    # Random text occasionally looks like a key too, so check only the last finding.
    assert scan_diff(diff)[-1] == SecretFinding(place="x", line=12_001, rule="AWS Access Key")


# --- binary files, against an oracle --------------------------------------------------------------

TOKEN_AT_LINE_END = re.compile(
    r"(?<!\w)(?:gh[pousr]_|github_pat_|glpat-|sk-|[rs]k_live_|A[KS]IA|eyJ|xox[abposr]-|npm_|hf_"
    r"|AIza|pypi-Ag|SG\.|waggle_invite_)[\w+/=.-]{0,120}\\?\r?$"
)
PLANTED = [
    *(secret for _, secret in SECRETS),
    "AS" + "IA" + make_random_string(16, ALNUM[:26]),
    "rk_" + "live_" + make_random_string(24),
    "waggle_" + "invite_" + make_random_string(40),
    "api_\N{KELVIN SIGN}ey" + " = 'a1b2c3d4e5f6a7b8'",
    "contrase\N{LATIN SMALL LETTER N WITH TILDE}a" + " = `hunter2xyz`",
]
NEIGHBORS = [b"", b"\0", b"\xff", b" ", b"\n", b"x", "\N{LATIN SMALL LETTER E WITH ACUTE}".encode()]


def scan_naively(lines: list[str]) -> set[tuple[int, str]]:
    """Try every rule on every line, with no search that first narrows down either."""
    found = set()
    for index, line in enumerate(lines):
        texts = [line]
        if TOKEN_AT_LINE_END.search(line):
            texts.append(assignments.join_wrapped_token(lines, index))
        for rule, _, pattern in scanner._TOKEN_RULES:  # noqa: SLF001 - the rules are shared
            for match in re.finditer(pattern, "\n".join(texts), re.ASCII):
                if not match.re.groups or scanner._is_non_placeholder_value(match[1] or ""):  # noqa: SLF001
                    found.add((index + 1, rule))
        for chunk in assignments.split_into_chunks(line):
            if rule := assignments._find_matching_rule(chunk, chunk.lower()):  # noqa: SLF001
                found.add((index + 1, rule))
    return found


def make_binary_file(rng: random.Random) -> bytes:
    """Return noise that contains each secret twice: once whole, and once wrapped."""
    parts = []
    for secret in PLANTED:
        cut = rng.randrange(len(secret) // 3, len(secret))
        line_end = rng.choice(["\n", "\r\n", "\\\n"])
        for text in (secret, secret[:cut] + line_end + secret[cut:]):
            before, after = rng.choices(NEIGHBORS, k=2)
            parts.append(rng.randbytes(rng.randrange(300)) + before + text.encode() + after)
    rng.shuffle(parts)
    # Its lower case has two characters, which must not shift the lines that follow.
    return "\N{LATIN CAPITAL LETTER I WITH DOT ABOVE}".encode() * 500 + b"".join(parts) + b"\n"


@pytest.mark.parametrize("seed", range(12))
def test_binary_file_has_the_findings_of_a_naive_scan(seed: int) -> None:
    text = make_binary_file(random.Random(seed)).decode(errors="replace")
    lines = text.split("\n")
    expected = scan_naively(lines)
    assert len(expected) > len(PLANTED) // 2
    diff = f"{DIFF_HEADER}@@ -0,0 +1,{len(lines)} @@\n" + "".join(f"+{line}\n" for line in lines)

    for findings in (scan_text(text, location="x"), scan_diff(diff)):
        assert {(finding.line, finding.rule) for finding in findings} == expected


def test_first_wrapped_token_beyond_the_limit_is_reported_as_unscanned() -> None:
    text = "npm_a\n\n" * WRAPPED_TOKENS_MAX + "ghp_a\n\nsk-a\n"
    line = 2 * WRAPPED_TOKENS_MAX + 1
    assert scan_text(text, location="x") == (
        SecretFinding(place="x", line=line, rule=UNSCANNED_RULE),
    )


def test_findings_are_limited() -> None:
    assert len(find_rules((AWS + "\n") * (FINDINGS_MAX + 5))) == FINDINGS_MAX


DIFF_LINES = st.lists(
    st.sampled_from(["x", AWS, "++ b/evil", "-- a", "@@ -1 +1 @@", "\\ No", "", "\r"])
)
NAMES = st.text(st.characters(codec="utf-8", exclude_characters="\0"), min_size=1).filter(
    lambda name: not name.startswith("/")
)


@given(hunks=st.lists(st.tuples(st.integers(0, 5), DIFF_LINES, DIFF_LINES, DIFF_LINES), max_size=5))
def test_finding_has_line_number_of_added_line(
    hunks: list[tuple[int, list[str], list[str], list[str]]],
) -> None:
    text, expected, number = ["diff --git f f", "--- f", "+++ f"], [], 1
    for gap, context, removed, added in hunks:
        number += gap
        old, new = len(context) + len(removed), len(context) + len(added)
        text.append(f"@@ -1,{old} +{number},{new} @@ {AWS}")
        text += [f" {line}" for line in context] + [f"-{line}" for line in removed]
        text += [f"+{line}" for line in added]
        number += len(context)
        expected += [number + offset for offset, line in enumerate(added) if line == AWS]
        number += len(added)
    findings = scan_diff("\n".join([*text, "\\ No newline at end of file", ""]))
    assert [finding.line for finding in findings] == sorted(set(expected))
    assert {(f.place, f.rule) for f in findings} <= {("f", "AWS Access Key")}


def git(root: Path, *args: str) -> str:
    completed = subprocess.run(
        ["git", "-c", "user.name=x", "-c", "user.email=x", *args],
        cwd=root,
        check=True,
        capture_output=True,
    )
    return completed.stdout.decode(errors="surrogateescape")


HOSTILE_NAMES = [
    "plain.py",
    "dir/with space.py",
    "b/b.py",
    "grüße.py",
    'quo"te\\.py',
    "new\nline\t.py",
    "+++ b",
    "-dash",
    "\x1b[31m",
]


@pytest.mark.skipif(sys.platform == "win32", reason="such names cannot be made there")
@pytest.mark.parametrize("options", [(), ("--no-prefix",), ("--unified=3",)])
def test_real_git_diff_output_is_parsed(options: tuple[str, ...], tmp_path: Path) -> None:
    git(tmp_path, "init", "-q")
    (tmp_path / "old").write_text(f"1\n2\n{AWS}\n4\n")
    (tmp_path / "gone").write_text(f"{AWS}\n")
    (tmp_path / "binary").write_bytes(b"\0")
    git(tmp_path, "add", "-A")
    git(tmp_path, "commit", "-qm", "x")
    (tmp_path / "old").rename(tmp_path / "moved")
    (tmp_path / "moved").write_text(f"0\n1\n2\n{AWS}\n4\n{AWS}")
    (tmp_path / "gone").unlink()
    (tmp_path / "binary").write_bytes(b"\0" + AWS.encode())
    (tmp_path / "empty").touch()
    for name in HOSTILE_NAMES:
        path = tmp_path / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(f"a\r\n\x0c\u2028x {AWS}", newline="")
    git(tmp_path, "add", "-A")
    diff = git(tmp_path, "diff", "--cached", "--no-color", "--unified=0", "-M20", *options)
    expected = {(name, 2) for name in HOSTILE_NAMES} | {("moved", 6)}
    assert {(finding.place, finding.line) for finding in scan_diff(diff)} == expected
    text_diff = git(tmp_path, "diff", "--cached", "--no-color", "--text", "-M20", *options)
    assert {(f.place, f.line) for f in scan_diff(text_diff)} == expected | {("binary", 1)}


DIFF_HEADER = "diff --git a/x b/x\n--- a/x\n+++ b/x\n"
INVALID_DIFFS: dict[str, Callable[[], str]] = {
    "cut": lambda: DIFF_HEADER + "@@ -0,0 +1,2 @@\n+a",
    "broken": lambda: DIFF_HEADER + "@@ -0,0 +1,2 @@\n+a\nb\n",
    "too long": lambda: DIFF_HEADER + "@@ -1,1 +1,0 @@\n+a\n",
    "no file": lambda: "diff --git a/x b/x\n@@ -1 +1 @@\n-a\n+b\n",
    "combined": lambda: "diff --cc x\n--- a/x\n+++ b/x\n@@@ -1,1 -1,1 +1,1 @@@\n++a\n",
    "coloured": lambda: "\x1b[1mdiff --git a/x b/x\x1b[m\n",
    "no diff": lambda: AWS,
}


@pytest.mark.parametrize("name", INVALID_DIFFS)
def test_malformed_diff_is_rejected(name: str) -> None:
    with pytest.raises(DiffFormatError):
        scan_diff(INVALID_DIFFS[name]())


@given(text=st.text())
def test_any_text_can_be_scanned(text: str) -> None:
    assert scan_text(text, location="x") == scan_text(text, location="x")


def test_an_empty_diff_is_clean() -> None:
    assert scan_diff("") == scan_diff("\n") == ()
