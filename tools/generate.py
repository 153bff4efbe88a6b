"""Rewrites every file that is derived from the code. `make generate` runs this.

python -m tools.generate
"""

from __future__ import annotations

import pkgutil
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
GENERATORS = {
    "src/waggle/interfaces/commands/registry.py": "registries:generate_command_registry",
    "src/waggle/interfaces/declarations.py": "registries:generate_declarations",
    "src/waggle/interfaces/fold_schemas.json": "registries:generate_fold_schemas",
    "src/waggle/shapes.py": "shapes_module:generate_shapes_module",
    "src/waggle/interfaces/mcp/schema_cache.json": "mcp_schema:generate_schema_cache",
    "src/waggle/interfaces/api/methods.pyi": "methods_stub:generate_methods_stub",
    "src/waggle/__init__.pyi": "package_stub:generate_package_stub",
    "src/waggle/isolation/onboarding/settings_reference.md": (
        "settings_reference:generate_settings_reference"
    ),
    "docs/reference/cli.md": "cli_reference:generate_cli_reference",
    "docs/reference/commands/review.md": "command_pages:generate_command_page review",
    "docs/reference/commands/queue.md": "command_pages:generate_command_page queue",
    "docs/reference/commands/forges.md": "command_pages:generate_command_page forges",
    "docs/reference/commands/sync.md": "command_pages:generate_command_page sync",
    "docs/reference/commands/agents.md": "command_pages:generate_command_page agents",
    "docs/reference/commands/effects.md": "command_pages:generate_command_page effects",
    "docs/reference/commands/maintenance.md": "command_pages:generate_command_page maintenance",
    "docs/reference/entry-kinds.md": "kinds_reference:generate_kinds_reference",
    "docs/reference/errors.md": "error_reference:generate_error_reference",
    "docs/reference/inbox-items.md": "inbox_reference:generate_inbox_reference",
    "docs/reference/limits.md": "limits_reference:generate_limits_reference",
    "docs/reference/mcp.md": "mcp_reference:generate_mcp_reference",
    "docs/reference/python-api.md": "api_reference:generate_api_reference",
    "docs/reference/python-methods.md": "methods_reference:generate_methods_reference",
    "docs/reference/python-results.md": "results_reference:generate_results_reference",
    "docs/reference/refs-and-files.md": "files_reference:generate_files_reference",
}
"""The function in tools/generators that returns each file, followed by its arguments.

Generators are imported only when their turn comes, because most need up-to-date registries.
"""


def generate_text(path: str) -> str:
    """Return what the generated file at `path`, relative to the repository, should contain."""
    function, *arguments = GENERATORS[path].split()
    text: str = pkgutil.resolve_name(f"tools.generators.{function}")(*arguments)
    if path.endswith((".py", ".pyi")):
        text = _run_ruff(text, path, "check", "--fix", "--select", "I")
        text = _run_ruff(text, path, "format")
    return text


def _run_ruff(source: str, path: str, *arguments: str) -> str:
    command = [sys.executable, "-m", "ruff", *arguments, "--quiet", "--stdin-filename", path]
    return subprocess.check_output(command, input=source, encoding="utf-8", cwd=ROOT)


def main() -> int:
    """Write the files that changed, extend the released records, and return the exit status."""
    for path in GENERATORS:
        file, text = ROOT / path, generate_text(path)
        if file.exists() and file.read_text(encoding="utf-8") == text:
            continue
        file.write_text(text, encoding="utf-8")
        sys.stdout.write(f"wrote {path}\n")
        if file.name == "registry.py":  # This process may have imported the old one.
            sys.stdout.flush()
            return subprocess.call([sys.executable, "-m", "tools.generate"], cwd=ROOT)
    from tools.behavior import update_saved_behavior

    return update_saved_behavior()


if __name__ == "__main__":
    sys.exit(main())
