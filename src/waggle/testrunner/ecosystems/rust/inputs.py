"""Find calls in Rust tests of the top-level functions in the changed files."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Mapping, Sequence
from posixpath import basename, dirname, join

from waggle.base.utils.files import iter_parent_dirs, write_file
from waggle.testrunner.ecosystems import literals
from waggle.testrunner.ecosystems.calls import (
    CALL_TIMEOUT_S,
    Language,
    Sources,
    TestCall,
    add_variants,
)
from waggle.testrunner.ecosystems.project_files import Project

_LITERAL_NAMES = frozenset(
    {"true", "false", "None", "Some", "vec", "String", "from", ".", "::", "to_string",
     "to_owned", "as", "bool", "char", "i8", "i16", "i32", "i64", "i128", "isize", "u8", "u16",
     "u32", "u64", "u128", "usize", "f32", "f64"}
)  # fmt: skip
_FUNCTION = re.compile(r"^(?:pub(?:\([^)]*\))? )?(?:const )?fn (\w+)", re.MULTILINE)
_PROBE_TEMPLATE = """\
use super::*;

#[test]
fn run_calls() {{
    let calls: Vec<(usize, fn() -> String)> = vec![
{calls}
    ];
    println!("\\n{mark}");
    for (number, call) in calls {{
        let (sender, receiver) = std::sync::mpsc::channel();
        std::thread::spawn(move || {{
            let value = std::panic::catch_unwind(call);
            let _ = sender.send(value.unwrap_or_else(|_| "panics".to_string()));
        }});
        match receiver.recv_timeout(std::time::Duration::from_secs({seconds})) {{
            Ok(value) => println!("\\n{mark}{{}} {{}}", number, value.replace('\\n', " ")),
            Err(_) => println!("\\n{mark}{{}}", number),
        }}
    }}
}}
"""


def _find_calls(sources: Sources) -> list[TestCall]:
    path_by_function = {
        name: path for path, text in sources.changed for name in _FUNCTION.findall(text)
    }
    calls: list[TestCall] = []
    for _, text in (*sources.tests, *sources.changed):  # source files contain tests too
        tokens = literals.tokenize_source(text)
        tables = list(literals.find_loop_tables(tokens))
        for call in literals.find_calls(tokens):
            name = call.path[-1]
            if name in path_by_function:
                argument_lists = literals.expand_arguments_per_case(call, tables, _LITERAL_NAMES)
                calls += [
                    TestCall("rust", path_by_function[name], name, arguments)
                    for arguments in argument_lists
                ]
    return add_variants(list(dict.fromkeys(calls)), literals.generate_call_variants)


def _write_probe(
    checkout_dir: str,
    calls: Mapping[int, TestCall],
    marker: str,
    commands: Sequence[str],  # noqa: ARG001 - common signature
) -> str:
    location = next(iter(calls.values())).location
    rows = [f'        ({index}, || format!("{{:?}}", {call})),' for index, call in calls.items()]
    text = _PROBE_TEMPLATE.format(calls="\n".join(rows), mark=marker, seconds=CALL_TIMEOUT_S)
    write_file(os.path.join(checkout_dir, dirname(location), f"{marker}.rs"), text.encode())
    with open(os.path.join(checkout_dir, location), "r+", encoding="utf-8") as file:
        if f"mod {marker};" not in file.read():
            file.write(
                f'\n#[cfg(test)]\n#[allow(warnings)]\n#[path = "{marker}.rs"]\nmod {marker};\n'
            )
    manifests = (join(parent, "Cargo.toml") for parent in iter_parent_dirs(location))
    crate = dirname(Project(checkout_dir, {}).find_existing(*manifests) or "")
    is_library = os.path.exists(os.path.join(checkout_dir, crate, "src", "lib.rs"))
    target = "--lib" if is_library and basename(location) != "main.rs" else "--bins"
    directory = shlex.quote(join(".", crate))
    return f"cd {directory} && cargo test {target} {marker} -- --nocapture"


RUST = Language(
    name="rust",
    title="Rust",
    files=re.compile(r"\.rs$"),
    tests=re.compile(r"(?:^|/)tests/.*\.rs$"),
    find_calls=_find_calls,
    write_probe=_write_probe,
    compiled_suffix=".rs",
    template=_PROBE_TEMPLATE,
)
