"""The names and values that the `[env]` table of `.waggle.toml` can have."""

from __future__ import annotations

import re
from collections.abc import Mapping

from waggle.isolation.sandbox.network.proxy_env import is_proxy_variable
from waggle.isolation.sandbox.service_spec import VARIABLE_NAME, Service

VALUE_BYTES_MAX = 16 * 1024
_RESERVED_NAMES = {
    r"PATH|HOME|PWD|TMPDIR": "the sandbox sets it; change it in the command that needs it",
    r"WAGGLE_\w*|NODE_USE_ENV_PROXY|GIT_CONFIG_(?:COUNT|KEY_\d+|VALUE_\d+)": "waggle sets it",
    r"EXAM_\w*|PYTEST_CURRENT_TEST|CARGO_TARGET_\w+_RUNNER": "waggle's test reporters use it",
    r"TURBO_FORCE|NX_SKIP_NX_CACHE|NX_DAEMON": "waggle sets it, so that no result is replayed",
}


def format_values(table: Mapping[str, object]) -> dict[str, str]:
    """Return `table` with its integers and booleans as text."""
    return {
        name: str(value).lower() if isinstance(value, bool) else str(value)
        for name, value in table.items()
    }


def explain_refusal(name: str, value: object, services: Mapping[str, Service]) -> str:
    """Return why a project with `services` cannot set `name` to `value`, or "" if it can."""
    if not VARIABLE_NAME.fullmatch(name):
        return "a name has only letters, digits and _, and does not start with a digit"
    if not isinstance(value, str | int):
        return "its value is not a string, an integer or a boolean; put it in quotes"
    if "\0" in str(value) or len(str(value).encode()) > VALUE_BYTES_MAX:
        return f"its value has a NUL character or more than {VALUE_BYTES_MAX} bytes"
    return _explain_reserved_name(name, services)


def _explain_reserved_name(name: str, services: Mapping[str, Service]) -> str:
    if is_proxy_variable(name):
        return "the proxy is a setting of each device; export it in your shell"
    for pattern, reason in _RESERVED_NAMES.items():
        if re.fullmatch(pattern, name):
            return reason
    for service_name, service in services.items():
        if service.owns_variable(name):
            return f"service {service_name} decides it; set it only in `env` of that service"
    return ""
