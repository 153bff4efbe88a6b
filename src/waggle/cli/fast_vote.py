"""The fast path of `waggle vote`, which agents run hundreds of times an hour.

It writes the same bytes to the log as the full command (commands/results/vote.py), which a test
verifies, but imports none of click, msgspec, libgit2, rich and cryptography. In any unusual case (a
reason that needs a secret scan, an id that is not in the view, a copied store, an error) it returns
None before writing anything, and the full command takes over.
"""

from __future__ import annotations

import json
import os
import sqlite3

from waggle import system
from waggle.errors import WaggleError
from waggle.git.locate import find_store_repository
from waggle.log.line import encode_body, format_caller_key, hash_request, validate_caller_key
from waggle.log.session_token import encode_token
from waggle.secretscan.local_values import LocalSecrets, is_line_of_ordinary_words
from waggle.store.identity import load_current_identity, resolve_agent_fields
from waggle.store.journal import ClockAheadError, Journal, PendingLine
from waggle.system import print_line
from waggle.utils.clock import AUTO_COMMIT_ENTRIES
from waggle.utils.ids import ID_CHARS, normalize_id_prefix, validate_space_name
from waggle.utils.text import escape_json_controls
from waggle.view import fast_read

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence


REASON_CHARS_MAX = 1_000
"""A longer reason is left to the full command, which knows the real limit."""
_SCORES = {"--up": 100, "--down": 0}
_OPTIONS = ("--as", "--model", "--vendor", "--space", "--score", "--key", "--reason")


def _split_options(arguments: Sequence[str]) -> tuple[list[str], dict[str, str]]:
    """Split a command line into the options that take a value and all other arguments."""
    other_arguments, options, remaining = [], {}, iter(arguments)
    for argument in remaining:
        value = next(remaining, None) if argument in _OPTIONS else None
        if value is None:
            other_arguments.append(argument)
        else:
            options[argument] = value
    return other_arguments, options


def _parse_vote(
    other_arguments: Sequence[str], options: Mapping[str, str]
) -> tuple[str, int] | None:
    """Return the candidate prefix and the score, or None if the fast path does not apply."""
    scores = [_SCORES[argument] for argument in other_arguments if argument in _SCORES]
    score_text = options.get("--score")
    if score_text is not None:
        if not (score_text.isdecimal() and score_text.isascii()):
            return None
        scores.append(int(score_text))
    positionals = [
        argument for argument in other_arguments if argument not in _SCORES and argument != "--json"
    ]
    if (
        len(scores) != 1
        or scores[0] > 100
        or len(positionals) != 1
        or positionals[0].startswith("-")
    ):
        return None
    reason = options.get("--reason", "")
    is_safe = len(reason) <= REASON_CHARS_MAX and is_line_of_ordinary_words(reason)
    return (positionals[0], scores[0]) if is_safe else None


def _build_request_fields(
    other_arguments: Sequence[str], options: Mapping[str, str]
) -> dict[str, object]:
    """Return the request fields of the full command, omitting those that were not given."""
    (candidate,) = (
        argument for argument in other_arguments if argument not in _SCORES and argument != "--json"
    )
    fields: dict[str, object] = {"candidate": candidate}
    fields |= {argument.lstrip("-"): True for argument in _SCORES if argument in other_arguments}
    if "--score" in options:
        fields["score"] = int(options["--score"])
    if "--reason" in options:
        fields["reason"] = options["--reason"]
    return fields


def _find_candidate_id_and_latest_time(
    store_dir: str, space: str, prefix: str, journal: Journal
) -> tuple[str, int] | None:
    """Return the candidate's full id and the latest timestamp in the view.

    Returns None unless the view has exactly one match and no unfolded entry could also match.
    """
    matches, latest_stamp, folded_seqs = fast_read.find_candidates_by_prefix(
        store_dir, space, prefix
    )
    if len(matches) != 1:
        return None
    if len(prefix) < ID_CHARS:
        for replica, tips in journal.get_all_tips(space).items():
            last_seq = max(seq for _, seq, _ in tips)
            if replica != journal.replica and last_seq > folded_seqs.get(replica, 0):
                return None
        after = folded_seqs.get(journal.replica, 0)
        if any(entry.startswith(prefix) for _, entry, _ in journal.read_entries(space, after)):
            return None
    return matches[0], latest_stamp


def try_fast_vote(arguments: Sequence[str]) -> int | None:
    """Cast a simple vote and return the exit status, or None if the full command is needed."""
    other_arguments, options = _split_options(arguments)
    parsed = _parse_vote(other_arguments, options)
    if parsed is None:
        return None
    prefix, score = parsed
    environ, journal = os.environ, None
    try:
        space = validate_space_name(options.get("--space") or environ.get("WAGGLE_SPACE") or "main")
        repository = find_store_repository(system.get_cwd(), environ)
        store_dir = repository.store_dir
        if not os.path.exists(os.path.join(store_dir, "journal.db")):
            return None
        journal = Journal(store_dir)
        by = resolve_agent_fields(
            environ, options.get("--as"), options.get("--model"), options.get("--vendor")
        )
        key = validate_caller_key(options.get("--key"))
        resolved = _find_candidate_id_and_latest_time(
            store_dir, space, normalize_id_prefix(prefix), journal
        )
        reason = options.get("--reason")
        free_text = " ".join((*by.values(), key or "", reason or ""))
        is_secret = LocalSecrets(repository.work_tree, environ).has_secret_in(free_text)
        # An earlier version may have stored this key for a different agent.
        has_legacy_key = key is not None and journal.find_by_key(space, key) is not None
        if (
            resolved is None
            or is_secret
            or has_legacy_key
            or load_current_identity(store_dir, journal) is None
        ):
            return None
        candidate, seen_at = resolved
        fields: dict[str, object] = {"candidate": candidate, "score": score}
        if reason is not None:
            fields["reason"] = reason
        scoped_key = key and format_caller_key(
            by["name"], key, hash_request("vote", _build_request_fields(other_arguments, options))
        )
        pending = PendingLine(encode_body("vote.cast", by, fields, key=key), key=scoped_key)
        committed_seq = journal.get_committed_seq(
            space
        )  # read first: nothing may fail after the append
        written = journal.append(space, [pending], system.now_ms(), seen_at)[0]
    except (WaggleError, ClockAheadError, sqlite3.Error) as error:
        if isinstance(error, WaggleError) and not error.kind.definite:
            # The vote may have been written, so the caller must decide whether to retry.
            from waggle.cli.main import report_error

            return report_error(error, as_json="--json" in other_arguments)
        return None
    finally:
        if journal is not None:
            journal.defer_close()
    if written.fresh:
        token = encode_token({journal.replica: (written.seq, written.id)})
        print_line(
            _format_vote(written.id, candidate, score, token, as_json="--json" in other_arguments)
        )
        if written.seq - committed_seq >= AUTO_COMMIT_ENTRIES:
            _commit_log(space)
    # A repeated key wrote nothing. The full command reports the result of the first call.
    return 0 if written.fresh else None


def _format_vote(vote: str, candidate: str, score: int, token: str, *, as_json: bool) -> str:
    if not as_json:
        return f"vote {vote[:8]}: {score} for candidate {candidate[:8]}"
    result = {
        "ok": True,
        "vote": vote,
        "candidate": candidate,
        "score": score,
        "durable": {"journal": True, "frame": False},
        "token": token,
    }
    return escape_json_controls(json.dumps(result, separators=(",", ":"), ensure_ascii=False))


def _commit_log(space: str) -> None:
    from waggle.commands.context import Context

    context = Context(
        cwd=system.get_cwd(), environ=os.environ, runtime=system.create_runtime(), space=space
    )
    try:
        context.space.commit_journal()
    finally:
        context.close()
