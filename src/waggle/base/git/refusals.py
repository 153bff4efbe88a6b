"""Recognize which of a host's rules refused a push, and extract the host's explanation.

Git marks a ref with `[remote rejected]` when the host has answered that it did not update it. The
patterns only choose the advice. A refusal that matches none of them is still a refusal.
"""

from __future__ import annotations

import re
from typing import Literal

from waggle.base.utils.terminal_codes import strip_terminal_codes

RefusalCause = Literal["secret", "size", "signature", "identity", "message", "protected", "other"]
REJECTED_MARKER = "[remote rejected]"
CONTENT_CAUSES: frozenset[RefusalCause] = frozenset({"secret", "size"})
"""The rules about files, which some candidates break and others do not."""
COMMIT_CAUSES: frozenset[RefusalCause] = frozenset({"signature", "identity", "message"})
"""The rules about commits, which everything that waggle commits breaks alike."""

# The first match wins. Hosts name the general rule ("protected branch") before the specific one.
_CAUSE_PATTERNS: tuple[tuple[RefusalCause, str], ...] = (
    # GitHub (GH009, GH013); GitLab; Azure DevOps (VS403654); Bitbucket and scanners in hooks.
    ("secret", r"contains? (\w+ ){0,3}secrets?|secrets? (\w+ )?(detected|found)"),
    ("secret", r"(detected|found) (\S+ ){0,2}secrets?\b|secret.scanning|leaks found|GH009"),
    # GitHub (GH001); GitLab; Azure DevOps; Gerrit; Gitea; git's receive.maxInputSize.
    ("size", r"GH001|file size limit|large files? detected|larger than the (allowed|max)"),
    ("size", r"max(imum)? (allowed )?(file |blob |object )?size"),
    ("size", r"(file|object|blob).{0,200}too (larg|big)|files? (\w+ )?exceed\w* the size limit"),
    # GitHub prints the heading "push protection" for its rules about paths too.
    ("other", r"file (path|extension)s? (\w+ ){0,2}restricted"),
    ("secret", r"push protection"),
    # GitHub; GitLab; Gitea ("protected from unverified commit"); Bitbucket.
    ("signature", r"(verified|valid|gpg) signature|be (\w+.)?signed(?!.off)|unverified commit"),
    ("signature", r"(is|are) not signed(?!.off)|unsigned commit"),
    # GitHub and GitLab; Gerrit.
    ("message", r"commit message|change-id|signed.off.by|commit subject"),
    # GitHub (GH007); GitLab; Azure DevOps (VS403702); Gerrit; Bitbucket.
    ("identity", r"private email|(author|committer)('s)? (e-?mail|name)"),
    ("identity", r"invalid (author|committer)"),
    ("identity", r"cannot push commits for|(author|committer) .{0,200}not a member"),
    ("identity", r"only push your own commits|not registered in your account"),
    # GitHub (GH006); GitLab and Gitea; Azure DevOps (TF402455); Bitbucket.
    ("protected", r"protected branch|branch \S+ is protected|pull requests?\b|TF402455"),
    ("protected", r"protected ref|permission denied to update branch|required status check"),
)  # fmt: skip
_LINK_PATTERN = r"https?://[^\s'\"<>`]*[^\s'\"<>`.,;:)]"
_PROGRESS_PATTERN = (
    r"(?i)(Resolving deltas|Processing changes|Analyzing objects|Validating commits|Storing \w+"
    r"|Counting objects|Checking connectivity)\b|hint: |To \S+\Z|error: failed to push some refs"
    r"|error:\Z"  # Gitea puts this on the empty lines around its message
)
_DECORATION = " \t-=*_#!|—─"


def find_refusal_cause(output: str) -> RefusalCause | None:
    """Return the kind of rule that a host's `output` names, if it is a known one."""
    # A file's name, a link or a warning (GitHub's about files over 50 MB) is not the rule.
    text = re.sub(r"(?im)://\S+|\bpath: .*$|`[^`\s]+`", "", output)
    if re.search(r"(?m)^remote: error: ", text):
        text = re.sub(r"(?m)^remote: warning: .*$", "", text)
    return next(
        (cause for cause, pattern in _CAUSE_PATTERNS if re.search(pattern, text, re.IGNORECASE)),
        None,
    )


def list_explanation_lines(output: str) -> list[str]:
    """Return the distinct lines of `output` that explain a refusal, without their decoration."""
    lines = (
        " ".join(line.strip().removeprefix("remote:").strip(_DECORATION).split())
        for line in strip_terminal_codes(output).splitlines()
    )
    return [line for line in dict.fromkeys(lines) if line and not re.match(_PROGRESS_PATTERN, line)]


def find_help_link(explanation: str) -> str:
    """Return the link that lifts the refusal, or else the host's last link, or ""."""
    links = re.findall(_LINK_PATTERN, explanation)
    return next((link for link in links if "unblock" in link), links[-1] if links else "")
