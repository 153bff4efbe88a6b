"""Runs the guide to a personal platform on three home directories, with a real SMTP server.

`<!-- on: DEVICES -->` says where the commands up to the next marker run. `<!-- meanwhile: STEP -->`
marks what the reader or the services do, which the test does instead. Scripts play Claude Code,
OpenClaw and systemd, and the devices' clock is set forward instead of waiting for the morning.
"""

from __future__ import annotations

import json
import re
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from configparser import ConfigParser
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.conftest import git
from tests.support.docs.console_examples import (
    DOCUMENTS,
    EXAMPLES,
    PLATFORM_TUTORIAL,
    ShellSession,
    run_examples,
)
from tests.support.mail_server import USER, MailServer, mail_server
from tests.support.openclaw import install_openclaw
from tests.support.race.workspace import wait_until

__all__ = ["mail_server"]

GUIDE = DOCUMENTS[PLATFORM_TUTORIAL].read_text()
HOUR_S = 3600
APPOINTMENT = {"entity": "dentist", "attribute": "appointment", "value": "Friday"}
BRIEF = "Good morning. You see the dentist on Friday."
# The desktop finds the appointment and the server does not look, so the judge has to choose.
_CLAUDE = """#!{python}
import json, re, subprocess, sys
if sys.argv[1] in ("auth", "--version"):
    sys.exit()
prompt = sys.stdin.read()
if prompt.startswith("Judge the answers"):
    answers = re.split("(?m)^# Answer .$", prompt)[1:]
    votes = ["UP - complete" if "dentist" in text else "DOWN - incomplete" for text in answers]
    reply = "\\n".join(f"VOTE {{number}}: {{vote}}" for number, vote in enumerate(votes, 1))
elif {device!r} == "desktop":
    assert "I like short emails" in open("MEMORY.md").read()
    facts = subprocess.check_output(["waggle", "fact", "search", "appointment"], text=True)
    day = re.search(r"\\w+day", facts)[0]
    reply = f"ANSWER:\\n```\\nGood morning. You see the dentist on {{day}}.\\n```\\n\\nSee facts."
else:
    reply = "Good morning."
print(json.dumps(dict(type="assistant", message=dict(content=[dict(type="text", text=reply)]))))
print(json.dumps(dict(type="result", subtype="success", result=reply)))
"""
_SHIFTED_CLOCK = """\
import time
real_time_ns = time.time_ns
time.time_ns = lambda: real_time_ns() + {offset_s} * 10**9
time.time = lambda: time.time_ns() / 1e9
"""


class Device:
    """A machine with its own home directory, on which the reader has a shell."""

    def __init__(self, name: str, top: Path, mail: MailServer) -> None:
        self.home = top / name
        self.log = top / f"{name}.log"
        programs = self.home / ".local" / "bin"
        programs.mkdir(parents=True)
        (self.home / "waggle").symlink_to(EXAMPLES.parent)
        waggle = Path(sys.executable).with_name("waggle")
        scripts = {
            # The clock is set here, because OpenClaw does not pass on its own variables.
            "waggle": f'#!/bin/sh\nPYTHONPATH="{top}/clock" exec "{waggle}" "$@"\n',
            "claude": _CLAUDE.format(python=sys.executable, device=name),
            "systemctl": '#!/bin/sh\necho "$@" > ~/enabled\n',
            "systemd-escape": '#!/bin/sh\necho "$2"\n',
            "loginctl": "#!/bin/sh\n",
        }
        for program, text in scripts.items():
            (programs / program).write_text(text)
            (programs / program).chmod(0o755)
        self.shell = ShellSession(self.home)
        environ = {key: text for key, text in self.shell.env.items() if not key.startswith("XDG_")}
        self.shell.env = environ | {
            "HOME": str(self.home),
            "HUB": str(top / "hub.git"),
            "PATH": f"{programs}:{environ['PATH']}",
            "SSL_CERT_FILE": mail.certificate,
            "WAGGLE_KEEP_AWAKE": "0",
        }

    def has_logged(self, text: str) -> bool:
        return text in self.log.read_text()

    def list_done_titles(self) -> list[str]:
        """Return the tasks that this device knows to be done, without a sync of its own."""
        argv = ["waggle", "task", "list", "--state", "done", "--json"]
        output = subprocess.check_output(argv, cwd=self.shell.cwd, env=self.shell.env)
        return [task["title"] for task in json.loads(output)["tasks"]]

    @contextmanager
    def run_service(self) -> Iterator[None]:
        """Run the unit that the reader has enabled, and stop it as systemd would."""
        name, _, directory = (self.home / "enabled").read_text().split()[-1].partition("@")
        unit = ConfigParser(interpolation=None)
        text = (self.home / ".config/systemd/user" / f"{name}@.service").read_text()
        unit.read_string(text.replace("%h", str(self.home)))
        argv = shlex.split(unit["Service"]["ExecStart"])
        with (
            self.log.open("w") as log,
            subprocess.Popen(
                argv, cwd=directory, env=self.shell.env, stdout=log, stderr=log
            ) as worker,
        ):
            try:
                yield
            finally:
                worker.send_signal(signal.SIGTERM)
                worker.wait()
                sys.stdout.write(f"--- {self.home.name}\n{self.log.read_text()}")

    def run_service_until(self, text: str) -> None:
        """Run the service until it has printed `text`."""
        with self.run_service():
            wait_until(lambda: self.has_logged(text), text)


class Platform:
    """The three devices, their remote and their clock."""

    def __init__(self, top: Path, mail: MailServer) -> None:
        self.top = top
        self.mail = mail
        self.midnight_s = int(time.time()) // (24 * HOUR_S) * 24 * HOUR_S
        self.devices = {name: Device(name, top, mail) for name in ("laptop", "desktop", "server")}
        self.machines = [self.devices["desktop"], self.devices["server"]]
        git(top, "init", "-q", "--bare", "-b", "main", "hub.git")
        install_openclaw(self.devices["desktop"].home, "fact_add", APPOINTMENT)
        (top / "clock").mkdir()
        self.set_clock(hours=12)  # far from 07:00, so that no period starts by accident

    def set_clock(self, hours: int) -> None:
        """Make new processes believe that it is `hours` after the last midnight in UTC."""
        offset_s = self.midnight_s + hours * HOUR_S - int(time.time())
        (self.top / "clock/sitecustomize.py").write_text(_SHIFTED_CLOCK.format(offset_s=offset_s))

    def type_commands(self, names: str, text: str) -> None:
        """Run the commands in `text` on each of the devices `names`."""
        for name in names.split():
            shell = self.devices[name].shell
            run_examples(shell, f"{PLATFORM_TUTORIAL} on {name}", text)
            own_id = re.search(r"members trust (\w+) --operator", shell.printed)[1]
            for device in self.devices.values():
                device.shell.real_ids[f"{name.upper()}_ID"] = own_id

    def enter_mail_account(self) -> None:
        settings = re.search(r"```ini\n(.*?)```", GUIDE, re.DOTALL)[1]
        address = f"host = 127.0.0.1\nport = {self.mail.port}\n"
        settings, count = re.subn(r"host = .*\nport = .*\n", address, settings)
        assert count == 1
        for machine in self.machines:
            (machine.home / ".config/waggle/mail.ini").write_text(settings)

    def record_routine(self) -> None:
        self.devices["desktop"].run_service_until("“brief” will next run on")

    def draft_brief(self) -> None:
        """Run the workers in turn, so that only one of them requests the approval."""
        desktop, server = self.machines
        self.set_clock(hours=24 + 8)
        desktop.run_service_until("done     claude: Write my morning brief")
        server.run_service_until("needs approval")
        assert server.has_logged("claude-judge votes on 2 answers")
        assert not self.mail.received

    def send_brief(self) -> None:
        """Run both workers concurrently, so that they compete for the email."""
        with ExitStack() as stack:
            for machine in self.machines:
                stack.enter_context(machine.run_service())
            # The loser prints nothing if the log tells it the outcome before the ledger does.
            wait_until(self.is_sent_everywhere, "both machines know that the brief is sent")
        assert any(machine.has_logged("mail: done") for machine in self.machines)

    def is_sent_everywhere(self) -> bool:
        return all("Send the brief" in machine.list_done_titles() for machine in self.machines)


def test_voted_brief_is_sent_once(temporary_home: Path, mail_server: MailServer) -> None:
    platform = Platform(temporary_home, mail_server)
    steps = {
        "enter the account": platform.enter_mail_account,
        "record the routine": platform.record_routine,
        "draft the brief": platform.draft_brief,
        "send the brief": platform.send_brief,
    }
    parts = re.split(r"<!-- (on|meanwhile): (.*?) -->", GUIDE)
    assert "```console" not in parts[0]
    for kind, argument, text in zip(parts[1::3], parts[2::3], parts[3::3], strict=True):
        if kind == "on":
            platform.type_commands(argument, text)
        else:
            assert "```console" not in text
            steps.pop(argument)()
    assert not steps
    ((recipients, message),) = mail_server.received
    assert (recipients, message["Subject"]) == ([USER], "Morning brief")
    assert message.get_content().strip() == BRIEF
