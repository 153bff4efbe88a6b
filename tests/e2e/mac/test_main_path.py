"""The README's main path works in the Mac-like environment."""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import sys
from http.cookiejar import CookieJar
from urllib.request import HTTPCookieProcessor, ProxyHandler, build_opener

import pytest
from tests.support.mac.environment import Mac
from tests.support.race.workspace import BUG, FIX, is_alive, wait_until

CLONE = """
git clone -q --bare . ../hub.git; git remote add origin ../hub.git; git clone -q ../hub.git ../other
"""


def test_the_environment_differs_from_linux(mac: Mac) -> None:
    probe = """
__package__ = "waggle"
import ctypes, os, resource, socket, sys, tempfile
assert sys.platform == "darwin" and not hasattr(os, "O_PATH") and hasattr(os, "O_DIRECTORY")
assert not hasattr(ctypes.CDLL(None), "renameat2")
assert resource.getrlimit(resource.RLIMIT_NOFILE)[0] == 256
assert os.path.realpath(tempfile.gettempdir()) != tempfile.gettempdir()
unix = socket.socket(socket.AF_UNIX)
for attempt in (lambda: open("/proc/self/stat"), lambda: unix.bind("s" * 104)):
    try:
        attempt()
    except OSError as error:
        print(error.strerror)
"""
    mac.write({"probe.py": probe})
    assert mac.run(f"{sys.executable} probe.py").count("macOS has no") == 2
    assert "illegal option" in mac.run("grep -rlZ x .", status=64)
    mac.run("command -v bwrap", status=1)


def test_a_python_race_tests_the_copy_despite_an_editable_install(mac: Mac) -> None:
    check = "import calc\nassert calc.add(1, 2) == 3\n"
    mac.create_repository(
        {"src/calc.py": BUG, "tests/check.py": check, ".gitignore": ".venv\n__pycache__\n"}
    )
    mac.write({"../fix.py": FIX})
    mac.run(f"""
        python3 -m venv --without-pip .venv
        for site in .venv/lib/*/site-packages; do echo "$PWD/src" > "$site/calc.pth"; done
        waggle race fix --test '.venv/bin/python tests/check.py' \
            --agent 'good=cp {mac.home}/fix.py src/calc.py' --agent 'idle=touch src/other.py'
        waggle apply
    """)
    assert (mac.project / "src/calc.py").read_text() == FIX
    assert mac.run("waggle apply --undo >/dev/null; git status --porcelain") == ""


@pytest.mark.skipif(not shutil.which("npm"), reason="needs npm")
def test_a_node_race_tests_the_copy_of_a_workspace_package(mac: Mac) -> None:
    manifest = {"workspaces": ["packages/*"], "scripts": {"test": "node test/sum.test.js"}}
    mac.create_repository({
        "package.json": json.dumps(manifest),
        "packages/sum/package.json": '{"name": "sum", "version": "1.0.0"}',
        "packages/sum/index.js": "module.exports = (a, b) => a - b\n",
        "test/sum.test.js": "require('assert').equal(require('sum')(1, 2), 3)\n",
        ".gitignore": "node_modules\n",
    })  # fmt: skip
    mac.write({"../fix.js": "module.exports = (a, b) => a + b\n"})
    mac.env["npm_config_update_notifier"] = "false"
    mac.run(f"""
        mkdir node_modules; ln -s ../packages/sum node_modules/sum
        waggle race fix --agent 'cp {mac.home}/fix.js packages/sum/index.js'
        waggle apply
        node test/sum.test.js
    """)


def test_a_queue_run_lands_its_tasks(mac: Mac) -> None:
    mac.create_repository({"README.md": "notes\n"})
    mac.write({"../QUEUE.md": "- [ ] one note\n- [ ] another\n", "../agent": "echo $$ > $$.txt"})
    mac.run(f"""
        waggle init; waggle import ../QUEUE.md
        waggle work --test 'test -f README.md' --agent 'sh {mac.home}/agent'
        waggle land
    """)
    assert len(list(mac.project.glob("*.txt"))) == 2


def test_facts_and_shared_files_reach_another_clone(mac: Mac) -> None:
    mac.create_repository({"README.md": "notes\n"})
    output = mac.run(f"""{CLONE}
        echo remember > MEMORY.md
        waggle init --remote origin; waggle share MEMORY.md
        waggle fact add build tool ninja; waggle sync
        cd ../other
        waggle init --remote origin; waggle share MEMORY.md; waggle sync; waggle fact get build tool
    """)
    assert "ninja" in output.splitlines()[-1]
    assert (mac.home / "other/MEMORY.md").read_text().startswith("remember\n<!-- waggle ")


def test_once_runs_its_command_once(mac: Mac) -> None:
    mac.create_repository({"README.md": "notes\n"})
    once = "waggle once deploy -- sh -c 'echo ran >> ../runs'"
    mac.run(f"{CLONE}\nwaggle init --remote origin; waggle ledger init; {once}; {once} || true")
    assert (mac.home / "runs").read_text() == "ran\n"


def test_the_web_ui_serves_its_page(mac: Mac) -> None:
    mac.create_repository({"README.md": "notes\n"})
    with mac.start("waggle init >/dev/null; BROWSER=true exec waggle web") as server:
        try:
            assert server.stdout is not None
            links = (re.search(r"http://127\.0\.0\.1\S+", line) for line in server.stdout)
            browser = build_opener(ProxyHandler({}), HTTPCookieProcessor(CookieJar()))
            with browser.open(next(filter(None, links))[0]) as page:
                assert page.read().startswith(b"<!doctype html>")
        finally:
            server.terminate()


def test_a_detached_system_program_ends_with_the_race(mac: Mac) -> None:
    mac.create_repository({"README.md": "notes\n"})
    agent = f"""
import subprocess
# Like a shell, it passes on its descriptors.
child = subprocess.Popen(["/bin/sleep", "600"], start_new_session=True, close_fds=False)
open("{mac.home}/pid", "w").write(str(child.pid))
open("done.txt", "w").close()
"""
    mac.write({"../agent.py": agent})
    mac.run(f"waggle race work --test true --agent 'python3 {mac.home}/agent.py'")
    pid = int((mac.home / "pid").read_text())
    try:
        wait_until(lambda: not is_alive(pid), "the detached program has ended")
    finally:
        if is_alive(pid):
            os.kill(pid, signal.SIGKILL)
