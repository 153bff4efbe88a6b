"""A question's schema reaches a client as an option, if the client takes it."""

import os

from tests.support.race.workspace import InProcessWorkspace

# Claude Code prints this line, and nothing else, for an option that it lacks.
OLD_CLAUDE = """\
#!/bin/sh
case "$*" in *--json-schema*) echo "error: unknown option '--json-schema'" >&2; exit 1;; esac
echo '{"type":"assistant","message":{"content":[{"type":"text","text":"ANSWER: 7"}]}}'
"""
CODEX = """\
#!/bin/sh
while [ $# -gt 0 ] && [ "$1" != --output-schema ]; do shift; done
grep -q '"value":{"type":"integer"}' "$2" || exit 0
echo '{"type":"item.completed","item":{"type":"agent_message","text":"{\\"value\\":7}"}}'
"""


def test_a_client_gets_the_schema_or_starts_again_without_it(tmp_path, monkeypatch, capfd):
    project = InProcessWorkspace(tmp_path, monkeypatch, capfd)
    programs = tmp_path / "programs"
    programs.mkdir()
    for name, script in (("claude", OLD_CLAUDE), ("codex", CODEX)):
        (programs / name).write_text(script)
        (programs / name).chmod(0o755)
    project.env["PATH"] = f"{programs}{os.pathsep}{os.environ['PATH']}"
    project.commit({"notes.md": "old\n"})

    agents = ("--agent=claude", "--agent=codex")
    project.waggle("race", "--answer", "Sum?", "--no-box", '--schema={"type":"integer"}', *agents)

    assert [entry["text"] for entry in project.entries("candidate.publish")] == ["7", "7"]
    project.close()
