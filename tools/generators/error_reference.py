"""Generates the reference of error codes and exit statuses from waggle/base/errors.py."""

from __future__ import annotations

import json

from tools.generators.markdown import format_table

from waggle.base.errors import ERROR_KINDS, OUTCOME_DESCRIPTIONS, WaggleError

_PAGE = """\
# Errors and exit statuses

Written by `make generate` from `src/waggle/base/errors.py`; do not edit.

Programs should use an error's code, because the wording of its message may change.

## Error format

On the command line, the message and the next step go to standard error. With `--json`, the error
is one object on standard output:

```json
{example}
```

`happened` says whether the command took effect, and `fault` names the cause, as in the table below.
`next` is a next step, which is never a destructive command.

If `happened` is `maybe`, a write that was given a `--key` is safe to repeat with the same key.
An `undecided` has that value too, if the call itself has launched the effect.
[MCP tools](mcp.md#errors) and the [Python API](python.md#errors) report the same fields.

## Error codes

{errors}

## Other exit statuses

With these, the command ran and printed its result.

{outcomes}

`waggle once` and `waggle lock` also pass on the exit status of the command that they run.
"""


def generate_error_reference() -> str:
    """Return docs/reference/errors.md."""
    example = WaggleError("not_found", "…", "…")
    errors = [
        (f"`{code}`", kind.status, kind.happened, kind.fault, kind.meaning)
        for code, kind in sorted(ERROR_KINDS.items(), key=lambda item: item[1].status)
    ]
    outcomes = [
        (status, f"{meaning.capitalize()}.")
        for status, meaning in {0: "success", **OUTCOME_DESCRIPTIONS}.items()
    ]
    return _PAGE.format(
        example=json.dumps({"ok": False, "error": example.to_dict()}, ensure_ascii=False),
        errors=format_table(("Code", "Exit status", "Took effect", "Cause", "Meaning"), errors),
        outcomes=format_table(("Exit status", "Meaning"), outcomes),
    )
