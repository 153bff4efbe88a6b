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
    """What the file contains, as the manual describes it."""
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

JOURNAL = LocalFile(
    "journal.db", "This device's new log entries, until they are committed to git", Loss.WORK
)
DAMAGED_LINES = LocalFile("damaged/", "Log entries that were found to be corrupt", Loss.WORK)
KEY = LocalFile("key", "The private key with which this device signs its log", Loss.IDENTITY)
NEXT_KEY = LocalFile(
    "key.next", "The key that replaces `key` while the device changes its id", Loss.IDENTITY
)
SIGNERS = LocalFile(
    "allowed_signers", "Public keys, with which git can verify the logs' signatures", Loss.IDENTITY
)
CONFIG = LocalFile("config.toml", "The settings of this device", Loss.DECISIONS)
VIEWS = LocalFile(
    "view/", "The current state, as each waggle version computes it from the logs", Loss.NOTHING
)
LOCKS = LocalFile("{}.lock", "Locks by which processes take turns", Loss.COORDINATION)
BUDGET_SHARES = LocalFile(
    "budget-shares/{}/", "The shares of the budget that running agents hold", Loss.COORDINATION
)

# --- sync ----------------------------------------------------------------------------------------

MIRROR = LocalFile(
    "remotes/{}/{}.json", "The refs that each remote had at the last sync", Loss.SAFEGUARDS
)
ARCHIVE_REFUSAL = LocalFile(
    "remotes/{}/{}.archive", "A note that a remote refused an archive", Loss.PACING
)
REMOVED_COMMITS = LocalFile(
    "removed-commits.json",
    "The commits that a history filter has removed from the logs",
    Loss.SAFEGUARDS,
    is_durable=True,
)
REFUSED_LOGS = LocalFile(
    "refused-logs.json",
    "The logs that `waggle sync --skip-refused` has abandoned",
    Loss.DECISIONS,
    is_durable=True,
)
TRIAL_PUSH = LocalFile(
    "trial-pushes/{}", "Whether the remotes accepted a test push of a candidate", Loss.PACING
)
LFS_UPLOADS = LocalFile(
    "lfs-uploaded/{}/{}", "Which Git LFS content has been uploaded", Loss.PACING
)
REMOTE_STATUSES = LocalFile(
    "synced/{}.json", "The result of the last sync with each remote", Loss.NEWS
)
ACKNOWLEDGEMENTS = LocalFile(
    "seen/{}.json", "How much of this device's log other devices have confirmed", Loss.NEWS
)
LIVE_CONTACT = LocalFile(
    "connected/{}.json", "The latest contact with other devices through live sync", Loss.NEWS
)
LIVE_BUFFER = LocalFile(
    "heard/{}.db", "Entries that live sync has delivered before git did", Loss.NEWS
)
HEARTBEATS = LocalFile(
    "beats/{}.db", "The latest heartbeats, which show who is still running", Loss.NEWS
)
DAEMON_PID = LocalFile("node.pid", "The process id of the sync daemon", Loss.COORDINATION)
DAEMON_SCOPE = LocalFile("node.json", "What the sync daemon syncs", Loss.COORDINATION)
DAEMON_PORT = LocalFile(
    "bell", "The port on which other processes wake the sync daemon", Loss.COORDINATION
)
UP_PID = LocalFile("up.pid", "The process id of `waggle up`", Loss.COORDINATION)
WATCHER_PORT = LocalFile(
    "bells/{}", "The ports on which other processes wake the workers", Loss.COORDINATION
)

# --- the ledger and effects ----------------------------------------------------------------------

OFFERS = LocalFile("effects.toml", "The effects that this device offers", Loss.DECISIONS)
EFFECT_RUNS = LocalFile(
    "effects/{}/{}/", "The outcomes of the effects that this device has run", Loss.WORK
)
DOUBTS = LocalFile(
    "doubts-{}.json", "The effects of which waggle cannot tell whether they ran", Loss.NEWS
)
LOGGED_ATTEMPTS = LocalFile(
    "attempts/{}/{}.json", "The effects that distrusted devices have attempted", Loss.NOTHING
)
HELD_LOCK = LocalFile(
    "locks/{}/{}", "This device's use of the locks in the ledger", Loss.COORDINATION
)
TASK_LOCKS = LocalFile(
    "reserved/{}/", "The locks that this device has taken for tasks", Loss.SAFEGUARDS
)
PROBE_REFS = LocalFile(
    "trial.json", "The test refs that waggle must still delete from a host", Loss.SAFEGUARDS
)
PROBE_HISTORY = LocalFile(
    "trials/{}.jsonl", "The results of waggle's tests of git hosts", Loss.EVIDENCE
)

# --- shared files --------------------------------------------------------------------------------

FILE_VERSIONS = LocalFile(
    "files.db", "The versions of the files that you share with `waggle share`", Loss.WORK
)
STAGED_FILES = LocalFile(
    "files/", "Versions of shared files that were recently replaced", Loss.WORK
)
ACCEPTED_EDITS = LocalFile(
    "accepted-edits.json",
    "Which edits of agents to shared files have been applied",
    Loss.PACING,
    is_durable=True,
)

# --- races and tests -----------------------------------------------------------------------------

RUNS = LocalFile(
    "runs/", "Agents' transcripts, races' options, and tests of the unchanged code", Loss.WORK
)
CI_TRIALS = LocalFile(
    "ci-trials.json", "Which commands of the project's CI can run on this device", Loss.PACING
)
UNDO_LOG = LocalFile("applied/", "What waggle needs to undo a `waggle apply`", Loss.WORK)
SHOWN_LEADERS = LocalFile(
    "shown.json", "The winner that you last saw, so `apply` can warn of a new one", Loss.SAFEGUARDS
)
SERVICE_CONSENT = LocalFile(
    "allowed-services/{}", "Your consent to services that run outside the sandbox", Loss.DECISIONS
)
SETUP_HOSTS = LocalFile(
    "setup-hosts/{}.json", "The hosts that the setup of the unchanged code has used", Loss.PACING
)
DRAFTS = LocalFile("draft-{}/", "The drafts of `waggle init --draft`", Loss.WORK)
CASE_OUTCOMES = LocalFile(
    "tests/{}.json", "The outcome of each single test for a candidate", Loss.EVIDENCE
)
FLAKY_TESTS = LocalFile(
    "tests/flaky-on-target.json", "The tests that have been flaky on your branch", Loss.EVIDENCE
)
PASS_HISTORY = LocalFile(
    "tests/passed-{}.json", "The tests that have passed on your branch before", Loss.EVIDENCE
)

# --- the queue -----------------------------------------------------------------------------------

TARGETS = LocalFile(
    "targets/", "The files of each further branch on which changes land", Loss.DECISIONS
)
WORK_SETTINGS = LocalFile(
    "work.json",
    "The options of the last `waggle work`",
    Loss.DECISIONS,
    FileRoot.TARGET,
    is_durable=True,
)
QUEUE_STATUS = LocalFile(
    "branch.json", "The last known state of the merge queue", Loss.NEWS, FileRoot.TARGET
)
LAST_REFRESH = LocalFile(
    "refreshed.json", "What the merge queue was last built from", Loss.NOTHING, FileRoot.TARGET
)
LOST_LANDINGS = LocalFile(
    "lost-landings.json",
    "The landed changes that have vanished from the branch",
    Loss.NEWS,
    FileRoot.TARGET,
)
READER_STATUSES = LocalFile("states/", "The computed states of tasks", Loss.NOTHING)
WORKER_RECORD = LocalFile(
    "worker-records/{}.json",
    "A record of each worker, by which a killed one is recognized",
    Loss.NEWS,
)
SEEN_BRANCHES = LocalFile(
    "target-branches.json",
    "Known target branches, to notice that one is deleted or renamed",
    Loss.SAFEGUARDS,
)
CHECKPOINT_REFS = LocalFile(
    "checkpoints-{}.json",
    "Which remotes may still have this device's checkpoints",
    Loss.SAFEGUARDS,
    is_durable=True,
)
PULL_REQUEST_COMMITS = LocalFile(
    "pull-request-branches.json",
    "Which branches for pull requests waggle has pushed",
    Loss.SAFEGUARDS,
    is_durable=True,
)
HOOK_RECORD = LocalFile(
    "hooks-passed/{}",
    "Which commit hooks have passed on which files",
    Loss.EVIDENCE,
    is_durable=True,
)
HOST_NOTICES = LocalFile(
    "host-notices.json", "The messages that a host printed when it accepted a landing", Loss.NEWS
)
LANDING_REFUSALS = LocalFile(
    "landing-refusals.json", "The landings that a remote has refused, with its reasons", Loss.NEWS
)
SIGHTINGS = LocalFile(
    "sightings/{}.json",
    "The inbox items that waggle has already seen for notifications",
    Loss.PACING,
)
GOAL_PATHS = LocalFile(
    "goal-paths/{}",
    "The paths that you allow each goal's test to read",
    Loss.DECISIONS,
    is_durable=True,
)
PLANS = LocalFile("plans/", "The tasks that `waggle plan` has proposed", Loss.WORK)
RENDERED_TASKS = LocalFile(
    "rendered/{}/{}.json",
    "Task files as waggle wrote them, to recognize your edits",
    Loss.SAFEGUARDS,
    is_durable=True,
)

# --- forges --------------------------------------------------------------------------------------

FORGE_RESPONSES = LocalFile(
    "forge/", "The forge's cached responses, and its rate limits", Loss.PACING
)
LANDED_WITHOUT_PULL = LocalFile(
    "forge-landed-without-pull.json",
    "Landed tasks for which no pull request was found",
    Loss.PACING,
)
REFUSED_BRANCHES = LocalFile(
    "forge-refused-branches.json",
    "The branches for pull requests whose last push failed",
    Loss.PACING,
)
FORGE_WAITS = LocalFile(
    "forge-waits-{}.json", "The problems that the last sync with the forge found", Loss.NEWS
)

# --- the web UI ----------------------------------------------------------------------------------

WEB_URL = LocalFile("page.link", "The secret address of the running web UI", Loss.COORDINATION)
PUBLIC_URL = LocalFile("page.public", "The public address of the web UI", Loss.DECISIONS)
SIGN_INS = LocalFile(
    "page.sign-ins", "The browsers that are signed in to the web UI", Loss.IDENTITY, is_durable=True
)

# --- tables --------------------------------------------------------------------------------------

TABLES = LocalFile("tables/{}/", "The tables that you have labelled in this repository", Loss.WORK)
TABLE_LISTING = LocalFile(
    "listing.json",
    "The rows and known answers of the table's last run",
    Loss.WORK,
    FileRoot.TABLE,
    is_durable=True,
)
TABLE_EARLIER_LISTING = LocalFile(
    "listings/{}.json",
    "The rows of the table's earlier input files",
    Loss.WORK,
    FileRoot.TABLE,
    is_durable=True,
)
TABLE_PLACES = LocalFile(
    "places.json", "Which output files waggle has written", Loss.SAFEGUARDS, FileRoot.TABLE
)
TABLE_ANSWERS = LocalFile(
    "written.json",
    "The answers that waggle wrote, to recognize your corrections",
    Loss.SAFEGUARDS,
    FileRoot.TABLE,
)
TABLE_ROWS = LocalFile(
    "rows.json", "The computed state of each row of a table", Loss.NOTHING, FileRoot.TABLE
)
TABLE_SUMMARY = LocalFile("summary.json", "The totals of a table", Loss.NOTHING, FileRoot.TABLE)

# --- outside any repository ----------------------------------------------------------------------

WORKTREES = LocalFile(
    "waggle/worktrees/", "The directories in which agents and tests run", Loss.WORK, FileRoot.CACHE
)
PERSONAL_REPOSITORY = LocalFile(
    "waggle/personal.git/",
    "The tables that you have labelled outside any repository",
    Loss.WORK,
    FileRoot.DATA,
)
OPERATOR_KEY = LocalFile(
    "waggle/operator.key",
    "The key that signs your decisions, beside its `.pub` file",
    Loss.IDENTITY,
    FileRoot.CONFIG,
)
DAEMON_ADDRESSES = LocalFile(
    "waggle/",
    "The addresses of the sync daemons on this machine",
    Loss.COORDINATION,
    FileRoot.RUNTIME,
)
FALLBACK_ADDRESSES = LocalFile(
    "waggle-up/",
    "The sync daemons' addresses, without `XDG_RUNTIME_DIR`",
    Loss.COORDINATION,
    FileRoot.CACHE,
)


def list_local_files() -> list[LocalFile]:
    """Return all declarations, in the order of this module."""
    return [value for value in globals().values() if isinstance(value, LocalFile)]
