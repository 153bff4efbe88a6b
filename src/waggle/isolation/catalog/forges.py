"""The registry of forges. It holds only what is needed without loading a driver."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Literal

from msgspec import Struct

ForgeKind = Literal["github", "gitlab", "gitea", "forgejo"]


class RegisteredForge(Struct, frozen=True, kw_only=True):
    """A value of `kind` under `[forge]`."""

    name: str
    driver: str
    """The driver's class, as `module:name`."""
    has_subgroups: bool = False
    """Whether the owner of a repository can be a path of groups."""
    token_variables: tuple[str, ...]
    """Every variable from which waggle or the forge's own programs read a token."""
    login_dirs: Mapping[str, str] = {}
    """Those programs' directories below `~/.config`, each with the variable that moves it."""


FORGES: Mapping[ForgeKind, RegisteredForge] = {
    "github": RegisteredForge(
        name="GitHub",
        driver="waggle.forge.drivers.github:GitHubDriver",
        token_variables=(
            "GH_TOKEN", "GITHUB_TOKEN", "GH_ENTERPRISE_TOKEN", "GITHUB_ENTERPRISE_TOKEN",
        ),
        login_dirs={"gh": "GH_CONFIG_DIR"},
    ),
    "gitlab": RegisteredForge(
        name="GitLab",
        driver="waggle.forge.drivers.gitlab:GitLabDriver",
        has_subgroups=True,
        token_variables=("GITLAB_TOKEN", "GITLAB_ACCESS_TOKEN", "CI_JOB_TOKEN"),
        login_dirs={"glab-cli": "GLAB_CONFIG_DIR"},
    ),
    "gitea": RegisteredForge(
        name="Gitea",
        driver="waggle.forge.drivers.gitea:GiteaDriver",
        token_variables=("GITEA_TOKEN", "GITEA_SERVER_TOKEN"),
        login_dirs={"tea": ""},
    ),
    "forgejo": RegisteredForge(
        name="Forgejo",
        driver="waggle.forge.drivers.gitea:GiteaDriver",
        token_variables=("FORGEJO_TOKEN",),
    ),
}  # fmt: skip
