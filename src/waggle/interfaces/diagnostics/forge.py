"""Checks the forge's settings, the token and the label."""

from __future__ import annotations

from contextlib import closing

from waggle.base.errors import WaggleError
from waggle.core.log.space import Runtime
from waggle.forge.config import has_local_forge_table, load_forge_config
from waggle.forge.connection import open_forge_driver, require_write_access
from waggle.forge.errors import make_missing_label_error
from waggle.interfaces.diagnostics.findings import Diagnoses, make_ok, make_warning
from waggle.workqueue.settings.checkout import Checkout
from waggle.workqueue.settings.forge_settings import ForgeSettings


def check_forge(checkout: Checkout, runtime: Runtime) -> Diagnoses:
    """Yield findings about the forge, or none if the working tree's settings name no forge.

    They are at most warnings, because the exit status describes the store and the machine.
    """
    try:
        if not has_local_forge_table(checkout.repository):
            return
        config = load_forge_config(checkout.repository, checkout.environ)
        if unused := config.describe_unused_settings():
            yield make_warning("forge", unused, config.advise_on_unused_settings())
        if settings := config.active or config.local:
            yield make_ok("forge", _check_access(checkout, runtime, settings))
    except WaggleError as error:
        yield make_warning("forge", error.message, error.next_step)


def _check_access(checkout: Checkout, runtime: Runtime, settings: ForgeSettings) -> str:
    with closing(open_forge_driver(checkout, runtime, settings, is_dry_run=True)) as driver:
        require_write_access(driver)
        if not driver.has_label(settings.label):
            raise make_missing_label_error(settings.repository, settings.label)
    return f"{settings.url} accepts the token, and its user can write to {settings.repository}"
