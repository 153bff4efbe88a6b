"""The `forge init` command, which checks the token, creates the labels and writes `[forge]`."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from typing import Annotated

import msgspec

from waggle.base.utils.model import Model
from waggle.base.utils.text import sanitize_line
from waggle.forge.config import load_forge_config
from waggle.forge.connection import (
    build_http_options,
    open_forge_driver,
    read_remote_url,
    require_write_access,
)
from waggle.forge.setup import (
    create_missing_labels,
    detect_missing_settings,
    follow_rename,
    require_valid_settings,
    write_forge_table,
)
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.device.remote_question import require_log_remotes
from waggle.interfaces.commands.device.store_setup import ensure_store
from waggle.interfaces.commands.operation import operation, opt
from waggle.isolation.catalog.forges import ForgeKind
from waggle.workqueue.settings import policy
from waggle.workqueue.settings.forge_settings import ForgeMode
from waggle.workqueue.settings.policy import POLICY_FILE
from waggle.workqueue.settings.settings_file import LocalPolicyFile


class ForgeInitialized(Model, frozen=True, kw_only=True):
    """The forge that was set up, and what remains to do."""

    kind: str
    """The kind of forge, such as `github`."""
    url: str
    """The address of the forge."""
    repository: str
    """The name of the repository on the forge."""
    label: str
    """The label that marks an issue for waggle."""
    login: str
    """The token's user, or empty if the forge does not say."""
    created_labels: tuple[str, ...]
    """The labels that this command created."""
    written: bool
    """Whether `.waggle.toml` in the working tree was changed."""
    active: bool
    """Whether the target branch has these settings, so that they apply."""
    onto: str
    """The name of the target branch."""
    remote: str
    """The name of the remote."""


def _format_initialized(result: ForgeInitialized) -> Iterator[str]:
    yield f"forge    {result.kind} at {result.url}, repository {result.repository}"
    yield f"token    {sanitize_line(result.login, 80) or 'its user'} has write access"
    created = f"created {', '.join(result.created_labels)}"
    yield f"labels   {created if result.created_labels else 'already exist'}"
    yield f"settings {'written to' if result.written else 'already in'} {POLICY_FILE}"
    use = (
        f"give an issue the label '{result.label}' and run `waggle work`, which turns it into a "
        "task and opens a pull request"
    )
    if result.active:
        yield f"next: {use}"
        return
    yield (
        f"next: commit {POLICY_FILE} and push it to {result.onto}, because the settings apply only "
        f"once they are there. If {result.onto} is protected, run"
    )
    yield "  git switch -c set-up-waggle"
    yield f"  git add :/{POLICY_FILE} && git commit -m 'chore: set up waggle' :/{POLICY_FILE}"
    yield f"  git push -u {result.remote} set-up-waggle"
    yield f"and merge that branch in a pull request. Then {use}."
    yield "Until then, `waggle forge sync --dry-run` previews what waggle would do."


@operation(
    "forge init",
    example="waggle forge init --label agent",
    show=_format_initialized,
    race_refusal="an agent cannot use the forge's token",
)
def forge_init(
    context: Context,
    *,
    kind: Annotated[
        ForgeKind | None,
        opt("the kind of server that hosts the project (default: detected from the git remote)"),
    ] = None,
    url: Annotated[
        str | None, opt("that server's home page (default: detected from the git remote)", "URL")
    ] = None,
    repository: Annotated[
        str | None,
        opt(
            "the project's repository on that server (default: detected from the git remote)",
            "OWNER/NAME",
        ),
    ] = None,
    label: Annotated[
        str | None, opt("the label that turns an issue into a task (default: waggle)", "NAME")
    ] = None,
    mode: Annotated[
        ForgeMode | None,
        opt(
            "whether to open one pull request for each task (the default), or one for all tasks "
            "together"
        ),
    ] = None,
) -> ForgeInitialized:
    """Connect this project to GitHub, GitLab or Gitea.

    This detects the forge from the git remote, checks your token, creates waggle's labels and
    writes [forge] to .waggle.toml. The token comes from WAGGLE_FORGE_TOKEN, the forge's usual
    variables, `gh` or `glab`, and is never stored. Working with a forge needs a remote for waggle's
    log. If none was chosen, this asks for one in a terminal, and refuses in a script.

    Running it again keeps the existing settings, and updates the name of a repository that was
    renamed.
    """
    options = {"kind": kind, "url": url, "repository": repository, "label": label, "mode": mode}
    requested = {name: value for name, value in options.items() if value is not None}
    require_valid_settings(requested)
    file = LocalPolicyFile(context.repository.work_tree)
    remote_url = read_remote_url(context.repository)
    config = load_forge_config(context.repository, context.environ)
    existing = file.policy.forge or config.active
    values = (msgspec.structs.asdict(existing) if existing else {}) | requested
    http_options = build_http_options(context.checkout, context.runtime)
    settings = detect_missing_settings(http_options, remote_url, values)
    with closing(open_forge_driver(context.checkout, context.runtime, settings)) as driver:
        access = require_write_access(driver)
    settings = follow_rename(settings, access.repository)
    updated = file.content if settings == existing else write_forge_table(file.content, settings)
    policy.parse_policy(updated)  # the table may have made the file too large
    ensure_store(context)
    require_log_remotes(context)
    with closing(open_forge_driver(context.checkout, context.runtime, settings)) as driver:
        created_labels = create_missing_labels(driver, settings)
    is_written = file.write(updated)
    return ForgeInitialized(
        kind=settings.kind,
        url=settings.url,
        repository=settings.repository,
        label=settings.label,
        login=access.login,
        created_labels=created_labels,
        written=is_written,
        active=settings == config.active,
        onto=config.target.name,
        remote=config.target.remote or "origin",
    )
