"""The `forge init` command, which checks the token, creates the labels and writes `[forge]`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import closing
from typing import Annotated, Any

import msgspec

from waggle.catalog.forges import ForgeKind
from waggle.commands import forge_config
from waggle.commands.context import Context
from waggle.commands.device.store_setup import ensure_store
from waggle.commands.operation import operation, opt
from waggle.errors import WaggleError
from waggle.project.settings_file import LocalPolicyFile, SettingsTable, edit_settings
from waggle.utils.model import Model
from waggle.utils.text import sanitize_line
from waggle.workqueue.settings import policy
from waggle.workqueue.settings.forge_settings import (
    NEEDS_HUMAN_LABEL,
    REQUIRED_SETTINGS,
    ForgeMode,
    ForgeSettings,
    find_invalid_setting,
    is_repository_name,
)
from waggle.workqueue.settings.policy import POLICY_FILE

_TASK_LABEL_STYLE = ("#f5b301", "An agent works on this issue")
_NEEDS_HUMAN_LABEL_STYLE = ("#d93f0b", "waggle has stopped and needs a person")


class ForgeInitialized(Model, frozen=True, kw_only=True):
    """The forge that was set up, and what remains to do."""

    kind: str
    url: str
    repository: str
    label: str
    login: str
    """The token's user, or empty if the forge does not say."""
    created_labels: tuple[str, ...]
    written: bool
    """Whether `.waggle.toml` in the working tree was changed."""
    active: bool
    """Whether the target branch has these settings, so that they apply."""
    onto: str
    """The name of the target branch."""
    remote: str


def _format_initialized(result: ForgeInitialized) -> Iterator[str]:
    yield f"forge    {result.kind} at {result.url}, repository {result.repository}"
    yield f"token    {sanitize_line(result.login, 80) or 'its user'} has write access"
    created = f"created {', '.join(result.created_labels)}"
    yield f"labels   {created if result.created_labels else 'already exist'}"
    yield f"settings {'written to' if result.written else 'already in'} {POLICY_FILE}"
    use = f"label an issue '{result.label}' and run `waggle work`"
    if result.active:
        yield f"next: {use}"
        return
    yield f"next: the settings apply once they are on {result.onto}. If it is protected, run"
    yield "  git switch -c set-up-waggle"
    yield f"  git add :/{POLICY_FILE} && git commit -m 'Set up waggle' :/{POLICY_FILE}"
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
    kind: Annotated[ForgeKind | None, opt("the kind of forge (default: detected)")] = None,
    url: Annotated[str | None, opt("the forge's home page (default: detected)", "URL")] = None,
    repository: Annotated[
        str | None, opt("the repository on the forge (default: detected)", "OWNER/NAME")
    ] = None,
    label: Annotated[
        str | None, opt("the label that turns an issue into a task (default: waggle)", "NAME")
    ] = None,
    mode: Annotated[
        ForgeMode | None, opt("one pull request for each task (the default), or one for all")
    ] = None,
) -> ForgeInitialized:
    """Connect this project to GitHub, GitLab or Gitea.

    This detects the forge from the git remote, checks your token, creates waggle's labels and
    writes [forge] to .waggle.toml. The token comes from WAGGLE_FORGE_TOKEN, the forge's usual
    variables, `gh` or `glab`, and is never stored. Running it again keeps the existing settings,
    and updates the name of a repository that was renamed.
    """
    options = {"kind": kind, "url": url, "repository": repository, "label": label, "mode": mode}
    requested = {name: value for name, value in options.items() if value is not None}
    _require_valid_settings(requested)
    file = LocalPolicyFile(context.repository.work_tree)
    remote_url = forge_config.read_remote_url(context.repository)
    config = forge_config.load_forge_config(context)
    existing = file.policy.forge or config.active
    values = (msgspec.structs.asdict(existing) if existing else {}) | requested
    settings = _detect_missing_settings(context, remote_url, values)
    with closing(forge_config.open_forge_driver(context, settings)) as driver:
        access = forge_config.require_write_access(driver)
    was_renamed = access.repository.lower() != settings.repository.lower()
    if was_renamed and is_repository_name(access.repository):
        settings = msgspec.structs.replace(settings, repository=access.repository)
    updated = file.content if settings == existing else write_forge_table(file.content, settings)
    policy.parse_policy(updated)  # the table may have made the file too large
    with closing(forge_config.open_forge_driver(context, settings)) as driver:
        styles = {settings.label: _TASK_LABEL_STYLE, NEEDS_HUMAN_LABEL: _NEEDS_HUMAN_LABEL_STYLE}
        missing = tuple(name for name in styles if not driver.has_label(name))
        for name in missing:
            driver.create_label(name, *styles[name])
    ensure_store(context)
    is_written = file.write(updated)
    return ForgeInitialized(
        kind=settings.kind,
        url=settings.url,
        repository=settings.repository,
        label=settings.label,
        login=access.login,
        created_labels=missing,
        written=is_written,
        active=settings == config.active,
        onto=config.target.name,
        remote=config.target.remote or "origin",
    )


def _require_valid_settings(values: Mapping[str, Any]) -> None:
    if problem := find_invalid_setting(values):
        raise WaggleError(
            "usage",
            f"--{problem.removeprefix('forge.')}",
            "Nothing was changed. Correct the value.",
        )


def _detect_missing_settings(
    context: Context, remote_url: str, values: Mapping[str, Any]
) -> ForgeSettings:
    from waggle.forge.detect import detect_forge  # only commands that use the forge may load httpx

    location = detect_forge(
        remote_url,
        forge_config.build_http_options(context),
        kind=values.get("kind"),
        url=values.get("url", ""),
        repository=values.get("repository", ""),
    )
    complete = {**msgspec.structs.asdict(location), **values}
    _require_valid_settings(complete)
    return msgspec.convert(complete, ForgeSettings)


def write_forge_table(data: bytes, settings: ForgeSettings) -> bytes:
    """Return a policy file with `settings`, keeping its comments and everything else in it."""
    return edit_settings(data, lambda document: _set_forge_table(document, settings))


def _set_forge_table(document: SettingsTable, settings: ForgeSettings) -> None:
    document.setdefault("forge", {})
    table = document["forge"]
    for field in msgspec.structs.fields(settings):
        value = getattr(settings, field.name)
        is_always_written = field.name in {*REQUIRED_SETTINGS, "label"}
        if value != table.get(field.name, None if is_always_written else field.default):
            table[field.name] = value
