"""Every file that waggle keeps on a device, and what is lost with it.

A module takes its path from here, and docs/reference/refs-and-files.md is generated from here.
Names and formats are permanent, because other versions use the same files.
"""

from __future__ import annotations

import os
from enum import Enum

import msgspec
from msgspec import Struct

from waggle.base.utils.files import (
    read_cache_file,
    translate_write_errors,
    write_cache_file,
    write_private_file,
)


class FileRoot(Enum):
    """The directory that a file's pattern starts from."""

    STORE = "store"
    TARGET = "target"
    """The store for the primary target, and a directory in `TARGETS` for each other."""
    TABLE = "table"
    """The store of a table, which also has the files of any other store."""
    CACHE = "~/.cache"
    CONFIG = "~/.config"
    DATA = "~/.local/share"
    RUNTIME = "$XDG_RUNTIME_DIR"


class Loss(Enum):
    """What deleting a file costs.

    A file is disposable only if no result changes. One whose loss repeats a notification, resets
    a limit or drops a person's decision is not.
    """

    NOTHING = "Nothing (disposable)"
    WORK = "Work that exists only here"
    IDENTITY = "Identity and access"
    DECISIONS = "Your settings and decisions"
    SAFEGUARDS = "Safeguards"
    EVIDENCE = "Test evidence"
    PACING = "What prevents repeats"
    NEWS = "What `status` last learned"
    COORDINATION = "Contact between running processes"


class LocalFile(Struct, frozen=True):
    """A file, a family of files, or a directory whose content one package manages."""

    pattern: str
    """The path below `root`. Each `{}` is a variable part, and a directory ends with a slash."""
    purpose: str
    loss: Loss
    root: FileRoot = FileRoot.STORE
    is_durable: bool = False
    """Whether `save` makes the file private, syncs it to disk and reports a failure."""

    def get_path(self, root: str, *parts: str) -> str:
        """Return the path below the directory `root`, with `parts` filled in."""
        return os.path.join(root, self.pattern.format(*parts).removesuffix("/"))

    def get_dir(self, root: str, *parts: str) -> str:
        """Return the directory of a family of files. `parts` lacks those of the file's name."""
        directory = os.path.dirname(self.pattern.removesuffix("/"))
        return os.path.join(root, directory.format(*parts))

    def exists(self, root: str, *parts: str) -> bool:
        return os.path.exists(self.get_path(root, *parts))

    def load[T](self, root: str, value_type: type[T], *parts: str) -> T | None:
        """Decode the JSON file, or return None if it is missing or malformed.

        Use `read_saved_file` where a damaged file must not pass for a missing one.
        """
        return read_cache_file(self.get_path(root, *parts), value_type)

    def save(self, root: str, value: object, *parts: str) -> None:
        """Atomically replace the file with `value` as JSON.

        If that fails, raise `environment` for a durable file, and do nothing for any other.
        """
        path = self.get_path(root, *parts)
        data = msgspec.json.encode(value)
        if not self.is_durable:
            write_cache_file(path, data)
            return
        if "/" in self.pattern:
            with translate_write_errors(path):
                os.makedirs(os.path.dirname(path), exist_ok=True)
        write_private_file(path, data.decode())


# --- the log -------------------------------------------------------------------------------------

JOURNAL = LocalFile("journal.db", "new entries", Loss.WORK)
DAMAGED_LINES = LocalFile("damaged/", "corrupt entries", Loss.WORK)
KEY = LocalFile("key", "this device", Loss.IDENTITY)
NEXT_KEY = LocalFile("key.next", "its successor", Loss.IDENTITY)
SIGNERS = LocalFile("allowed_signers", "public keys", Loss.IDENTITY)
CONFIG = LocalFile("config.toml", "device settings", Loss.DECISIONS)
VIEWS = LocalFile("view/", "each version's views", Loss.NOTHING)
LOCKS = LocalFile("{}.lock", "locks", Loss.COORDINATION)

# --- sync ----------------------------------------------------------------------------------------

MIRROR = LocalFile("remotes/{}/{}.json", "remotes' last refs", Loss.SAFEGUARDS)
ARCHIVE_REFUSAL = LocalFile("remotes/{}/{}.archive", "refused archives", Loss.PACING)
REMOVED_COMMITS = LocalFile(
    "removed-commits.json", "filtered commits", Loss.SAFEGUARDS, is_durable=True
)
REFUSED_LOGS = LocalFile("refused-logs.json", "abandoned logs", Loss.DECISIONS, is_durable=True)
TRIAL_PUSH = LocalFile("trial-pushes/{}", "hosts' verdicts", Loss.PACING)
LFS_UPLOADS = LocalFile("lfs-uploaded/{}/{}", "LFS uploads", Loss.PACING)
REMOTE_STATUSES = LocalFile("synced/{}.json", "syncs", Loss.NEWS)
ACKNOWLEDGEMENTS = LocalFile("seen/{}.json", "acknowledgements", Loss.NEWS)
LIVE_CONTACT = LocalFile("connected/{}.json", "live contact", Loss.NEWS)
LIVE_BUFFER = LocalFile("heard/{}.db", "live entries", Loss.NEWS)
HEARTBEATS = LocalFile("beats/{}.db", "heartbeats", Loss.NEWS)
DAEMON_PID = LocalFile("node.pid", "the daemon", Loss.COORDINATION)
DAEMON_SCOPE = LocalFile("node.json", "its scope", Loss.COORDINATION)
DAEMON_PORT = LocalFile("bell", "its port", Loss.COORDINATION)
UP_PID = LocalFile("up.pid", "`waggle up`", Loss.COORDINATION)
WATCHER_PORT = LocalFile("bells/{}", "workers' ports", Loss.COORDINATION)

# --- the ledger and effects ----------------------------------------------------------------------

OFFERS = LocalFile("effects.toml", "offered effects", Loss.DECISIONS)
EFFECT_RUNS = LocalFile("effects/{}/{}/", "effects' outcomes", Loss.WORK)
DOUBTS = LocalFile("doubts-{}.json", "effects in doubt", Loss.NEWS)
LOGGED_ATTEMPTS = LocalFile("attempts/{}/{}.json", "distrusted devices' effects", Loss.NOTHING)
HELD_LOCK = LocalFile("locks/{}/{}", "ledger locks", Loss.COORDINATION)
TASK_LOCKS = LocalFile("reserved/{}/", "task locks", Loss.SAFEGUARDS)
PROBE_REFS = LocalFile("trial.json", "refs to delete", Loss.SAFEGUARDS)
PROBE_HISTORY = LocalFile("trials/{}.jsonl", "host tests", Loss.EVIDENCE)

# --- shared files --------------------------------------------------------------------------------

FILE_VERSIONS = LocalFile("files.db", "shared files", Loss.WORK)
STAGED_FILES = LocalFile("files/", "replaced versions", Loss.WORK)
ACCEPTED_EDITS = LocalFile("accepted-edits.json", "applied edits", Loss.PACING, is_durable=True)

# --- races and tests -----------------------------------------------------------------------------

RUNS = LocalFile("runs/", "transcripts, races' options, baselines", Loss.WORK)
UNDO_LOG = LocalFile("applied/", "undo records", Loss.WORK)
SHOWN_LEADERS = LocalFile("shown.json", "winners you saw", Loss.SAFEGUARDS)
SERVICE_CONSENT = LocalFile("allowed-services/{}", "consent", Loss.DECISIONS)
DRAFTS = LocalFile("draft-{}/", "drafted settings", Loss.WORK)
CASE_OUTCOMES = LocalFile("tests/{}.json", "outcomes", Loss.EVIDENCE)
FLAKY_TESTS = LocalFile("tests/flaky.json", "flaky tests", Loss.EVIDENCE)
PASS_HISTORY = LocalFile("tests/passed-{}.json", "earlier passes", Loss.EVIDENCE)

# --- the queue -----------------------------------------------------------------------------------

TARGETS = LocalFile("targets/", "further targets", Loss.DECISIONS)
WORK_SETTINGS = LocalFile(
    "work.json", "worker options", Loss.DECISIONS, FileRoot.TARGET, is_durable=True
)
QUEUE_STATUS = LocalFile("branch.json", "the queue", Loss.NEWS, FileRoot.TARGET)
LAST_REFRESH = LocalFile("refreshed.json", "the last rebuild", Loss.NOTHING, FileRoot.TARGET)
LOST_LANDINGS = LocalFile("lost-landings.json", "vanished landings", Loss.NEWS, FileRoot.TARGET)
READER_STATUSES = LocalFile("states/", "task states", Loss.NOTHING)
WORKER_RECORD = LocalFile("worker-records/{}.json", "workers", Loss.NEWS)
SEEN_BRANCHES = LocalFile("target-branches.json", "known targets", Loss.SAFEGUARDS)
CHECKPOINT_REFS = LocalFile(
    "checkpoints-{}.json", "pushed checkpoints", Loss.SAFEGUARDS, is_durable=True
)
PULL_REQUEST_COMMITS = LocalFile(
    "pull-request-branches.json", "waggle's branches", Loss.SAFEGUARDS, is_durable=True
)
HOOK_RECORD = LocalFile("hooks-passed/{}", "commit hooks", Loss.EVIDENCE, is_durable=True)
HOST_NOTICES = LocalFile("host-notices.json", "hosts' messages", Loss.NEWS)
LANDING_REFUSALS = LocalFile("landing-refusals.json", "refused landings", Loss.NEWS)
SIGHTINGS = LocalFile("sightings/{}.json", "notified items", Loss.PACING)
GOAL_PATHS = LocalFile("goal-paths/{}", "goals' access", Loss.DECISIONS, is_durable=True)
PLANS = LocalFile("plans/", "proposed tasks", Loss.WORK)
RENDERED_TASKS = LocalFile(
    "rendered/{}/{}.json", "task files' originals", Loss.SAFEGUARDS, is_durable=True
)

# --- forges --------------------------------------------------------------------------------------

FORGE_RESPONSES = LocalFile("forge/", "responses and rate limits", Loss.PACING)
LANDED_WITHOUT_PULL = LocalFile("forge-landed-without-pull.json", "searches", Loss.PACING)
REFUSED_BRANCHES = LocalFile("forge-refused-branches.json", "failed pushes", Loss.PACING)
FORGE_WAITS = LocalFile("forge-waits-{}.json", "forge obstacles", Loss.NEWS)

# --- the web UI ----------------------------------------------------------------------------------

WEB_URL = LocalFile("page.link", "the web UI", Loss.COORDINATION)
PUBLIC_URL = LocalFile("page.public", "public URL", Loss.DECISIONS)
SIGN_INS = LocalFile("page.sign-ins", "browsers", Loss.IDENTITY, is_durable=True)

# --- tables --------------------------------------------------------------------------------------

TABLES = LocalFile("tables/{}/", "tables", Loss.WORK)
TABLE_LISTING = LocalFile(
    "listing.json", "rows and known answers", Loss.WORK, FileRoot.TABLE, is_durable=True
)
TABLE_EARLIER_LISTING = LocalFile(
    "listings/{}.json", "earlier inputs' rows", Loss.WORK, FileRoot.TABLE, is_durable=True
)
TABLE_PLACES = LocalFile("places.json", "output files", Loss.SAFEGUARDS, FileRoot.TABLE)
TABLE_ANSWERS = LocalFile("written.json", "written answers", Loss.SAFEGUARDS, FileRoot.TABLE)
TABLE_ROWS = LocalFile("rows.json", "rows' states", Loss.NOTHING, FileRoot.TABLE)
TABLE_SUMMARY = LocalFile("summary.json", "totals", Loss.NOTHING, FileRoot.TABLE)

# --- outside any repository ----------------------------------------------------------------------

WORKTREES = LocalFile("waggle/worktrees/", "working directories", Loss.WORK, FileRoot.CACHE)
PERSONAL_REPOSITORY = LocalFile(
    "waggle/personal.git/", "tables outside repositories", Loss.WORK, FileRoot.DATA
)
OPERATOR_KEY = LocalFile(
    "waggle/operator.key", "your operator key, beside its `.pub`", Loss.IDENTITY, FileRoot.CONFIG
)
DAEMON_ADDRESSES = LocalFile("waggle/", "daemons' addresses", Loss.COORDINATION, FileRoot.RUNTIME)
FALLBACK_ADDRESSES = LocalFile("waggle-up/", "their fallback", Loss.COORDINATION, FileRoot.CACHE)


def list_local_files() -> list[LocalFile]:
    """Return all declarations, in the order of this module."""
    return [value for value in globals().values() if isinstance(value, LocalFile)]
