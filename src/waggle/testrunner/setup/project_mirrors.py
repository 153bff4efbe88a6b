"""The package mirrors that a commit of the project names, which join the network allow-list."""

from __future__ import annotations

import functools

from waggle.base.git.locate import Repository
from waggle.isolation.sandbox.network import hosts
from waggle.isolation.sandbox.network.hosts import HostRule
from waggle.testrunner.changes.commit_files import CommitFiles
from waggle.testrunner.ecosystems.packages import mirrors
from waggle.testrunner.setup.setup_plans import SAMPLE_PROJECT

FILES_MAX = 200
"""The most files that are searched for mirrors, shallowest first."""


@functools.lru_cache(8)
def find_project_mirrors(repository: Repository, commit: str) -> tuple[HostRule, ...]:
    """Return the mirrors in `commit`, which must be the user's own and not a candidate."""
    if not commit:
        return ()
    files = CommitFiles(repository, commit)
    paths = [
        p for p in files.entries if mirrors.may_name_mirrors(p) and not SAMPLE_PROJECT.search(p)
    ]
    paths = sorted(paths, key=lambda path: path.count("/"))[:FILES_MAX]
    rules = [
        rule
        for path, text in zip(paths, files.read_texts(paths), strict=True)
        for url in mirrors.list_mirror_urls(path, text)
        for rule in hosts.find_url_rules(url)
    ]
    return tuple(dict.fromkeys(filter(_is_other_machine, rules)))


def _is_other_machine(rule: HostRule) -> bool:
    """Return False for loopback and link-local hosts, which only `.waggle.toml` can open.

    A change to that file needs a person's approval, but a change to a mirror does not.
    """
    if hosts.parse_address(rule.host):
        return hosts.classify_address(rule.host) in {"public", "private"}
    return not hosts.is_loopback_host(rule.host)
