"""Find the parts of a project that no test covers, where good and bad changes look the same."""

from __future__ import annotations

import os
import re
from collections import Counter
from collections.abc import Collection, Mapping

from waggle.core.log.space import LocalSpace
from waggle.isolation.worktree.commits import LINK, SUBMODULE
from waggle.testrunner.changes.commit_files import CommitFiles
from waggle.testrunner.changes.path_classifier import is_test_path
from waggle.testrunner.changes.script_deps import find_script_dependencies
from waggle.testrunner.ecosystems import ECOSYSTEMS
from waggle.testrunner.ecosystems.base import Ecosystem
from waggle.testrunner.suites import baselines

FILES_MIN = 5
"""With fewer files, a language is probably just a script, a setting or some page styling."""
_IGNORED_PATH = re.compile(
    r"(?:^|/)(?:\.[^/]+|docs?|examples?|vendor|third_party|_?static|dist)/|\.min\."
)


def describe_untested_parts(space: LocalSpace, task: str, base: str) -> list[str]:
    """Return phrases such as `the 45 .ts files in web/`, or none if no test case was reported."""
    baseline = baselines.load_baseline(space, task)
    ran = {
        name.partition("::")[0]
        for item in baseline.values()
        if item.results
        for name in item.results.outcomes
    }
    if not ran:
        return []
    tree = CommitFiles(space.repository, base)
    files = {
        path: entry for path, entry in tree.entries.items() if entry.mode not in {LINK, SUBMODULE}
    }
    scripts = find_script_dependencies(baseline, files, tree.read_text)
    command_text = [*baseline, *map(tree.read_text, scripts)]
    return _describe_uncovered_files(files, ran, "\n".join(command_text))


def _describe_uncovered_files(
    paths: Collection[str], ran: Collection[str], command_text: str
) -> list[str]:
    # Some runners name a test `package.module.Class.method`, and not by its file.
    modules = {name.rsplit(".", 2)[0].replace(".", "/") for name in ran}
    ran = [*ran, *(path for path in paths if os.path.splitext(path)[0] in modules)]
    reached = {
        suffix
        for ecosystem in ECOSYSTEMS
        if _is_ecosystem_tested(ecosystem, ran, command_text)
        for suffix in ecosystem.source_suffixes
    }
    uncovered: dict[Ecosystem, list[str]] = {}
    for path in paths:
        suffix = os.path.splitext(path)[1]
        if suffix in reached or _IGNORED_PATH.search(path) or is_test_path(path):
            continue
        owner = next(
            (
                ecosystem
                for ecosystem in ECOSYSTEMS
                if suffix and suffix in ecosystem.source_suffixes
            ),
            None,
        )
        if owner is not None and owner.is_one_language and not owner.is_extension_language:
            uncovered.setdefault(owner, []).append(path)
    return [_describe_file_group(group) for group in uncovered.values() if len(group) >= FILES_MIN]


def _is_ecosystem_tested(ecosystem: Ecosystem, ran: Collection[str], command_text: str) -> bool:
    programs = (
        tool.program if tool.task_files else tool.reporting_command for tool in ecosystem.tools
    )
    is_invoked = any(
        re.search(rf"\b(?:{program})\b", command_text) for program in programs if program
    )
    return is_invoked or any(path.endswith(ecosystem.source_suffixes) for path in ran)


def _describe_file_group(paths: Collection[str]) -> str:
    suffix_counts: Mapping[str, int] = Counter(os.path.splitext(path)[1] for path in paths)
    common_suffixes = " and ".join(
        sorted(suffix_counts, key=lambda suffix: (-suffix_counts[suffix], suffix))[:2]
    )
    directory = os.path.commonpath([os.path.dirname(path) for path in paths])
    return f"the {len(paths)} {common_suffixes} files{f' in {directory}/' if directory else ''}"
