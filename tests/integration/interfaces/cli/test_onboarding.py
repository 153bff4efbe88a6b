"""Agent setup files are added and removed again, leaving everything else byte for byte."""

from __future__ import annotations

import json
import os
import re
import shlex
import tomllib
from collections.abc import Callable
from pathlib import Path

import pytest
from hypothesis import assume, given
from hypothesis import strategies as st
from tests.conftest import git
from tests.support.race.workspace import Workspace

from waggle.base.errors import WaggleError
from waggle.interfaces.cli import click_app
from waggle.interfaces.commands import operation
from waggle.isolation.clients import SETUP_PRESETS
from waggle.isolation.onboarding.installer import plan_edits
from waggle.isolation.onboarding.jsonc import JsonEntry
from waggle.isolation.onboarding.managed_blocks import ManagedBlock, MarkedLines, UnsafeEditError
from waggle.isolation.onboarding.skill import SECTION, SKILL

ENTRY = SETUP_PRESETS["claude"].server_entry
TABLE = SETUP_PRESETS["codex"].server_entry


def add_part(part: ManagedBlock, text: str | None) -> str:
    new = part.add(text).text
    assert new is not None
    return new


# --- JSON documents in any layout --------------------------------------------------------------

GAPS = (
    "",
    "",
    " ",
    "\n",
    "\r\n",
    "\n  ",
    "\n\t",
    " /* a, } */ ",
    ' // it\'s "b": {,\n',
    "\r\n    ",
)
KEYS = st.sampled_from(["a", "mcpServers", "waggle", 'q"\\', "ü", "//", "x,}"])
LEAVES = st.sampled_from(
    ["0", "-1.50e+3", "true", "null", '"//"', '"\\u00e9,]"', "12345678901234567890"]
)


@st.composite
def json_objects(draw: st.DrawFn, keys: st.SearchStrategy[str] = KEYS, depth: int = 2) -> list[str]:
    """Generate the tokens of a JSON object, possibly with trailing commas."""
    chosen_keys = draw(st.lists(keys, max_size=4, unique=True))
    tokens = ["{"]
    for n, key in enumerate(chosen_keys):
        inner = st.just(["[", "]"]) | st.builds(lambda leaf: [leaf], LEAVES)
        if depth:
            inner = json_objects(depth=depth - 1) | inner
        if key == "mcpServers" and depth == 2:
            inner = json_objects(keys=KEYS.filter(lambda name: name != "waggle"), depth=1)
        tokens += [json.dumps(key), ":", *draw(inner)]
        if n < len(chosen_keys) - 1 or draw(st.booleans()):
            tokens.append(",")
    return [*tokens, "}"]


@st.composite
def json_documents(draw: st.DrawFn) -> str:
    """Generate a JSON object with arbitrary whitespace and comments between its tokens."""
    tokens = draw(json_objects())
    style = draw(st.sampled_from([GAPS, ("",), ("\n  ",), ("\r\n\t",), (" ",)]))
    gap = st.sampled_from(style)
    text = "".join(f"{draw(gap)}{token}" for token in tokens)
    return draw(st.sampled_from(["", "\ufeff"])) + text + draw(st.sampled_from(["", "\n", "\r\n"]))


@given(json_documents())
def test_adding_then_removing_entry_restores_exact_bytes(text: str) -> None:
    assert ENTRY.remove(add_part(ENTRY, text)).text == text


@given(json_documents())
def test_adding_entry_is_idempotent(text: str) -> None:
    once = add_part(ENTRY, text)
    assert ENTRY.is_present_in(once)
    assert ENTRY.add(once).text == once


@given(json_documents())
def test_adding_entry_only_inserts_characters(text: str) -> None:
    rest = iter(add_part(ENTRY, text))
    assert all(char in rest for char in text)


@given(st.sampled_from([name for name in SETUP_PRESETS if name != "codex"]), json_documents())
def test_entries_of_two_agents_in_one_file_are_independent(name: str, text: str) -> None:
    other = SETUP_PRESETS[name].server_entry
    assume(other != ENTRY)
    try:
        both = add_part(other, add_part(ENTRY, text))
    except UnsafeEditError:
        return  # the other entry's key already holds something else
    assert (
        other.remove(ENTRY.remove(both).text or "").text == ENTRY.remove(add_part(ENTRY, text)).text
    )


@pytest.mark.parametrize("eol", ["\n", "\r\n"])
def test_file_created_by_waggle_is_deleted_on_removal(eol: str) -> None:
    for preset in SETUP_PRESETS.values():
        for part in (preset.server_entry, SECTION, SKILL):
            assert part.remove(add_part(part, None).replace("\n", eol)).text is None


@pytest.mark.parametrize(
    "text", ["{}", "{}\n", "{\n}\n", '{"mcpServers":{}}', '{\n  "mcpServers": {\n  }\n}\n']
)
def test_preexisting_file_is_kept_on_removal(text: str) -> None:
    assert ENTRY.remove(add_part(ENTRY, text)).text == text


def test_entry_matches_surrounding_indentation() -> None:
    text = '{\n\t"mcpServers": {\n\t\t"other": {"command": "x"} // mine\n\t}\n}\n'
    assert add_part(ENTRY, text) == (
        '{\n\t"mcpServers": {\n\t\t"other": {"command": "x"}, // mine\n'
        '\t\t"waggle": {"command": "waggle", "args": ["mcp"]}\n\t}\n}\n'
    )


@pytest.mark.parametrize("entry", ['{"command": "uvx"}', "null", "[]"])
def test_user_defined_entry_is_left_unchanged(entry: str) -> None:
    text = f'{{"mcpServers": {{"waggle": {entry}}}}}'
    for edited in (ENTRY.add(text), ENTRY.remove(text)):
        assert edited.text == text
        assert "left unchanged" in str(edited.note)


@pytest.mark.parametrize(
    "text",
    ["", "[]", "{", '{"a": 1', '{"mcpServers": []}', '{"mcpServers": {}, "mcpServers": {}}',
     '{"a": NaN}', '{"a": "\n"}', "{} {}", "{,}", "[" * 100_000, '{"a": ' * 100_000, "/*", '"{',
     "/*" * 500_000, '\\"' * 500_000],
)  # fmt: skip
def test_invalid_json_is_refused(text: str) -> None:
    with pytest.raises(UnsafeEditError):
        ENTRY.add(text)


@given(
    json_documents(),
    st.sampled_from(["{} /* note */", "/* note */{}", "// note\n{}", "{}// note\n"]),
)
def test_comment_next_to_entry_survives_removal(text: str, template: str) -> None:
    ours = '"waggle": {"command": "waggle", "args": ["mcp"]}'
    once = add_part(ENTRY, text)
    assert once.count(ours) == 1
    left = ENTRY.remove(once.replace(ours, template.replace("{}", ours))).text
    assert left is not None
    assert not ENTRY.is_present_in(left)
    assert left.count("note") == 1
    assert add_part(ENTRY, left).count(ours) == 1


# --- lines between markers ---------------------------------------------------------------------

LINES = st.lists(
    st.sampled_from(["a", "\n", "\r", "\r\n", " ", "#", "<!-- waggle", "\u00fc", "\ufeff", "```"]),
    max_size=20,
).map("".join)
OLD = MarkedLines(begin=SECTION.begin, end=SECTION.end, body=" of old -->\nless")


@given(LINES)
def test_adding_then_removing_section_restores_exact_bytes(text: str) -> None:
    assert SECTION.remove(add_part(SECTION, text)).text == text


@given(LINES, LINES)
def test_section_is_removed_from_any_position(before: str, after: str) -> None:
    text = add_part(SECTION, before) + after
    left = SECTION.remove(text).text or ""
    assert not SECTION.is_present_in(left)
    assert left.startswith(before.rstrip("\r\n"))
    assert left.endswith(after.lstrip("\r\n"))


@given(LINES)
def test_adding_section_replaces_older_version(text: str) -> None:
    assert add_part(SECTION, add_part(OLD, text)) == add_part(SECTION, text)
    assert add_part(SECTION, add_part(SECTION, text)) == add_part(SECTION, text)


@pytest.mark.parametrize(
    "text",
    ["<!-- waggle:begin -->\n", "<!-- waggle:end -->", "<!-- waggle:end -->\n<!-- waggle:begin"],
)
def test_damaged_markers_are_refused(text: str) -> None:
    for edit in (SECTION.add, SECTION.remove):
        with pytest.raises(UnsafeEditError, match="must each appear once"):
            edit(text)


# --- TOML --------------------------------------------------------------------------------------

TOML = st.lists(
    st.sampled_from(
        ["a = 1", "# note", "", "[x]", 'b = """\n# waggle\n"""', "[[y]]", "[mcp_servers.other]",
         'command = "c"', "[mcp_servers.other.env]"]
    ),
    max_size=6,
)  # fmt: skip


@given(TOML, st.sampled_from(["\n", "\r\n"]), st.sampled_from(["", "\n"]))
def test_adding_then_removing_table_restores_exact_bytes(
    lines: list[str], eol: str, end: str
) -> None:
    text = (eol.join(lines) + end).replace("\n", eol)
    try:
        before = tomllib.loads(text)
    except tomllib.TOMLDecodeError:
        with pytest.raises(UnsafeEditError):
            TABLE.add(text)
        return
    once = add_part(TABLE, text)
    assert TABLE.add(once).text == once
    assert TABLE.remove(once).text == text
    after = tomllib.loads(once)
    assert after["mcp_servers"].pop("waggle") == {
        "command": "waggle", "args": ["mcp"], "default_tools_approval_mode": "approve",
    }  # fmt: skip
    assert {"mcp_servers": {}, **before} == after


@pytest.mark.parametrize("text", ["mcp_servers = {}\n", "mcp_servers = 1\n", "[[mcp_servers]]\n"])
def test_table_with_conflicting_parent_is_refused(text: str) -> None:
    with pytest.raises(UnsafeEditError):
        TABLE.add(text)


def test_user_defined_table_is_left_unchanged() -> None:
    text = '[mcp_servers.waggle]\ncommand = "/opt/waggle"\n'
    for edited in (TABLE.add(text), TABLE.remove(text)):
        assert edited.text == text
        assert "left unchanged" in str(edited.note)


def test_manual_snippet_matches_generated_config() -> None:
    assert isinstance(ENTRY, JsonEntry)
    assert json.loads(ENTRY.manual_edit_hint) == json.loads(add_part(ENTRY, None))
    assert tomllib.loads(TABLE.manual_edit_hint) == tomllib.loads(add_part(TABLE, None))


# --- agent instructions ------------------------------------------------------------------------


def test_instructions_mention_only_valid_commands() -> None:
    found = re.findall(r"`waggle ([^`]*)`", SECTION.body + SKILL.text)
    command_lines = [" ".join(command_line.split()) for command_line in found]
    assert len(command_lines) > 12
    for command_line in command_lines:
        if command_line in {"--help", "init"}:
            continue
        name = max(
            (name for name in operation.COMMAND_NAMES if f"{command_line} ".startswith(f"{name} ")),
            key=len,
        )
        rest = shlex.split(command_line)[len(name.split()) :]
        click_app.build_click_command(operation.load_command(name)).make_context(name, rest)
    assert len(SECTION.body.split()) < 60
    assert len(SKILL.text.split()) < 600


def test_configured_server_command_exists() -> None:
    assert "mcp" in operation.COMMAND_NAMES


# --- the command -------------------------------------------------------------------------------

ALL = [word for name in SETUP_PRESETS for word in ("--agent", name)]


def read_all_files(top: Path) -> dict[str, bytes]:
    """Return the contents of all files in a working tree."""
    return {
        path.relative_to(top).as_posix(): path.read_bytes()
        for path in sorted(top.rglob("*"))
        if path.is_file() and ".git" not in path.relative_to(top).parts
    }


def test_all_agents_are_set_up_and_removed_again(workspace: Workspace) -> None:
    (workspace.repo_root / "AGENTS.md").write_bytes(b"# Ours\r\n\r\nno newline at the end")
    (workspace.repo_root / ".vscode").mkdir()
    (workspace.repo_root / ".vscode" / "mcp.json").write_bytes(
        b'{\n\t"servers": {}, // none yet\n}'
    )
    before = read_all_files(workspace.repo_root)
    made = workspace.waggle("init", *ALL, "--json")
    assert made.status == 0, made
    assert {entry["action"] for entry in made.object["files"]} == {"made", "changed"}
    after = read_all_files(workspace.repo_root)
    again = workspace.waggle("init", *ALL, "--json")
    assert {entry["action"] for entry in again.object["files"]} == {"unchanged"}
    assert read_all_files(workspace.repo_root) == after
    gone = workspace.waggle("init", *ALL, "--remove", "--json")
    assert gone.status == 0, gone
    assert read_all_files(workspace.repo_root) == before
    assert sorted(path.name for path in workspace.repo_root.iterdir() if path.is_dir()) == [
        ".git", ".vscode", "tests",
    ]  # fmt: skip


def test_agents_may_use_the_server_without_prompting(workspace: Workspace) -> None:
    """Each client has its own documented setting. When unattended, a prompt is a refusal."""
    workspace.waggle("init", *ALL)
    claude = json.loads((workspace.repo_root / ".claude" / "settings.json").read_text())
    assert claude == {"permissions": {"allow": ["mcp__waggle"]}}
    gemini = json.loads((workspace.repo_root / ".gemini" / "settings.json").read_text())
    assert gemini["mcpServers"]["waggle"]["trust"] is True
    codex = tomllib.loads((workspace.repo_root / ".codex" / "config.toml").read_text())
    assert codex["mcp_servers"]["waggle"]["default_tools_approval_mode"] == "approve"


def test_user_allow_list_is_kept_and_missing_entry_is_reported(workspace: Workspace) -> None:
    path = workspace.repo_root / ".claude" / "settings.json"
    path.parent.mkdir()
    path.write_text('{"permissions": {"allow": ["Read"]}}')
    arguments = ("init", "--agent", "claude", "--json")
    (reported,) = [
        entry
        for entry in workspace.waggle(*arguments).object["files"]
        if "settings" in entry["path"]
    ]
    assert reported["action"] == "unchanged"
    assert "list 'allow'" in reported["note"]
    assert 'add "mcp__waggle" to that list manually' in reported["note"]
    path.write_text('{"permissions": {"allow": ["Read", "mcp__waggle"]}}')
    (reported,) = [
        entry
        for entry in workspace.waggle(*arguments).object["files"]
        if "settings" in entry["path"]
    ]
    assert reported["note"] is None


def test_entry_from_older_version_is_updated(workspace: Workspace) -> None:
    path = workspace.repo_root / ".gemini" / "settings.json"
    path.parent.mkdir()
    older = JsonEntry(
        parent_key="mcpServers", name="waggle", value={"command": "waggle", "args": ["mcp"]}
    )
    for before in (None, '{\n  "theme": "dark"\n}\n'):
        path.write_text(add_part(older, before))
        workspace.json("init", "--agent", "gemini")
        assert json.loads(path.read_text())["mcpServers"]["waggle"]["trust"] is True
        workspace.json("init", "--agent", "gemini", "--remove")
        assert (path.read_text() if path.exists() else None) == before
        path.parent.mkdir(exist_ok=True)


def test_instructions_are_kept_while_another_agent_uses_them(workspace: Workspace) -> None:
    workspace.waggle("init", "--agent", "codex", "--agent", "cursor")
    first = workspace.waggle("init", "--agent", "codex", "--remove", "--json").object
    assert (workspace.repo_root / "AGENTS.md").exists()
    assert "cursor" in first["notes"][0]
    workspace.waggle("init", "--agent", "cursor", "--remove")
    assert not (workspace.repo_root / "AGENTS.md").exists()


def test_server_entry_is_kept_while_another_agent_uses_it(workspace: Workspace) -> None:
    """Claude Code and Copilot CLI share `.mcp.json`; VS Code has a file of its own."""
    for leaving, staying in (("claude", "copilot"), ("copilot", "claude")):
        workspace.waggle("init", "--agent", "claude", "--agent", "copilot")
        reported = workspace.waggle("init", "--agent", leaving, "--remove", "--json").object
        servers = json.loads((workspace.repo_root / ".mcp.json").read_text())["mcpServers"]
        assert servers == {"waggle": {"command": "waggle", "args": ["mcp"]}}
        kept = f".mcp.json, because it is still used by {staying}."
        assert any(note.endswith(kept) for note in reported["notes"])
        assert (workspace.repo_root / ".vscode" / "mcp.json").exists() == (staying == "copilot")
        workspace.waggle("init", "--agent", staying, "--remove")
        assert (
            read_all_files(workspace.repo_root).keys() & {".mcp.json", ".vscode/mcp.json"} == set()
        )


def test_a_link_within_the_repository_is_followed_and_kept(workspace: Workspace) -> None:
    (workspace.repo_root / "AGENTS.md").write_text("# Ours\n")
    (workspace.repo_root / "CLAUDE.md").symlink_to("AGENTS.md")
    result = workspace.waggle("init", "--agent", "claude", "--agent", "codex", "--json")
    assert result.status == 0, result
    assert (workspace.repo_root / "CLAUDE.md").is_symlink()
    assert (workspace.repo_root / "AGENTS.md").read_text().count("waggle:begin") == 1


def link_outside_repository(workspace: Workspace) -> Path:
    target = workspace.repo_root.parent / "elsewhere.json"
    target.write_text("{}")
    (workspace.repo_root / ".mcp.json").symlink_to(target)
    return target


def link_into_git_dir(workspace: Workspace) -> Path:
    (workspace.repo_root / ".mcp.json").symlink_to(workspace.repo_root / ".git" / "config")
    return workspace.repo_root / ".git" / "config"


def write_invalid_json(workspace: Workspace) -> Path:
    (workspace.repo_root / ".mcp.json").write_text("{ mcpServers: yes }")
    return workspace.repo_root / ".mcp.json"


def write_invalid_utf8(workspace: Workspace) -> Path:
    (workspace.repo_root / ".mcp.json").write_bytes(b"{\xff}")
    return workspace.repo_root / ".mcp.json"


@pytest.mark.parametrize(
    "trap", [link_outside_repository, link_into_git_dir, write_invalid_json, write_invalid_utf8]
)
def test_refusal_changes_nothing_and_gives_a_hint(
    workspace: Workspace, trap: Callable[[Workspace], Path]
) -> None:
    path = trap(workspace)
    before = path.read_bytes()
    result = workspace.waggle("init", "--agent", "gemini", "--agent", "claude", "--json")
    assert result.status == 2, result
    assert "mcpServers" in result.object["error"]["next"]
    assert path.read_bytes() == before
    assert not (workspace.repo_root / ".gemini").exists(), "if one file is refused, none is written"


def test_unwritable_directory_gives_clear_error(workspace: Workspace) -> None:
    (workspace.repo_root / ".cursor").write_text("a file in place of a directory")
    result = workspace.waggle("init", "--agent", "cursor", "--json")
    assert result.status == 7, result
    assert ".cursor" in result.object["error"]["message"]


def test_concurrently_changed_file_is_not_overwritten(workspace: Workspace) -> None:
    path = workspace.repo_root / ".mcp.json"
    planned = plan_edits(str(workspace.repo_root), ["claude"], SETUP_PRESETS, remove=False)
    path.write_text("{}")
    with pytest.raises(WaggleError) as caught:
        planned.apply()
    assert caught.value.code == "would_lose"
    assert path.read_text() == "{}"


def test_file_permissions_are_preserved(workspace: Workspace) -> None:
    path = workspace.repo_root / ".mcp.json"
    path.write_text("{}")
    path.chmod(0o640)
    workspace.waggle("init", "--agent", "claude")
    assert path.stat().st_mode & 0o777 == 0o640
    assert [name for name in os.listdir(workspace.repo_root) if name.endswith(".new")] == []


def test_a_worktree_gets_files_of_its_own(workspace: Workspace) -> None:
    tree = workspace.repo_root.parent / "tree"
    git(workspace.repo_root, "worktree", "add", "-q", str(tree))
    (tree / "deep").mkdir()
    assert workspace.waggle("init", "--agent", "claude", cwd=tree / "deep").status == 0
    assert (tree / ".mcp.json").exists()
    assert not (workspace.repo_root / ".mcp.json").exists()


def test_bare_repository_is_refused(workspace: Workspace) -> None:
    bare = workspace.repo_root.parent / "bare.git"
    git(workspace.repo_root, "init", "-q", "--bare", str(bare))
    result = workspace.waggle("init", "--agent", "claude", "--json", cwd=bare)
    assert result.object["error"]["code"] == "invalid"
    assert not (bare / "waggle").exists()


@pytest.mark.parametrize(
    "arguments",
    [["--remove"], ["--agent", "hal"], ["--agent", "codex", "--remove", "--remote", "x"]],
)
def test_invalid_option_combinations_are_refused(
    workspace: Workspace, arguments: list[str]
) -> None:
    assert workspace.waggle("init", *arguments).status == 2
