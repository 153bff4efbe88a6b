"""Creates a shop on which scripted agents have worked for a night, for screenshots of the inbox.

python -m tools.sample_night DIRECTORY
"""

from __future__ import annotations

import json
import shlex
import subprocess
import sys
from pathlib import Path

TEST = f"{sys.executable} -B -m unittest discover -s tests -t ."
SETTINGS = f"""\
tests = [{json.dumps(TEST)}]
[schedules.brief]
cron = "0 7 * * *"
tasks = "[answer] Write the morning brief"
"""
EFFECTS = """\
[deploy]
run = ["./deploy.sh", "production"]
[mail]
run = ["true"]
[pay]
run = ["sh", "-c", "echo the gateway timed out; exit 1"]
approve = false
"""
TASKS = """\
- [seq:1] Add a discount function
- [seq:2] Add loyalty points
- [seq:3] Choose the currency for invoices
- [seq:4] [depends:3] Print invoices as PDF
- [seq:5] [answer] Draft the newsletter
- [seq:6] [depends:5] [agent:mail] Send the newsletter
- [seq:7] [agent:pay] Pay the hosting invoice
- [seq:8] [agent:deploy] Deploy to production
- [seq:9] Refuse expired coupons
"""
REPLIES = {
    "Move carts": "The new table has no column for coupons, and the task does not say where to.",
    "Choose the currency": "QUESTION: Should invoices be in dollars or in euros?",
    "Draft the newsletter": "ANSWER: Dear customers, every order now earns loyalty points.",
    "Raise shipping": "Shipping now costs 600 cents. I updated its test.",
    "Round taxes": "Taxes are now rounded to the nearest cent.",
    "Refuse expired": "A coupon can no longer be redeemed after its last day.",
    "Add a discount": "Orders over $100 get 10 % off.",
    "Add loyalty": "Each dollar earns one point.",
}
REVIEWER = """\
import sys
prompt = sys.stdin.read()
if "VOTE 1" in prompt:
    print("VOTE 1: UP")
elif "a/freight.py" in prompt:
    print("It works.\\nRISK: high\\nCHECK: Open orders get the new price too.\\nAPPROVE")
elif "b/coupons.py" in prompt:
    print("It works.\\nRISK: medium\\nCHECK: Expiry uses the server's time zone.\\nAPPROVE")
else:
    print("It works.\\nRISK: low\\nAPPROVE")
"""


def build_feature(module: str, function: str, value: int) -> dict[str, str]:
    """Return a module whose `function` returns `value`, and its test."""
    test = (
        f"import unittest\n\nfrom {module} import {function}\n\n\n"
        f"class Test(unittest.TestCase):\n    def test_{function}(self):\n"
        f"        self.assertEqual({function}(), {value})\n"
    )
    code = f"def {function}():\n    return {value}\n"
    return {f"{module}.py": code, f"tests/test_{module}.py": test}


COUPONS = """\
from datetime import date


def redeem(cents, last_day=date.max):
{check}    return cents
"""
EXPIRY_CHECK = """\
    if last_day < date.today():
        raise ValueError("This coupon has expired.")
"""
EXPIRY_TEST = """\
import unittest
from datetime import date

from coupons import redeem


class Test(unittest.TestCase):
    def test_expired(self):
        self.assertRaises(ValueError, redeem, 500, date(2020, 1, 1))
"""
FILES = {
    "coupons.py": COUPONS.format(check=""),
    ".waggle.toml": SETTINGS,
    "tests/__init__.py": "",
    **build_feature("freight", "shipping_cents", 500),
    **build_feature("cart", "count_coupons", 2),
    **build_feature("tax", "tax_cents", 82),
}
EDITS = {
    "Add a discount": build_feature("discount", "discount_percent", 10),
    "Add loyalty": build_feature("loyalty", "points_per_dollar", 1),
    "Raise shipping": build_feature("freight", "shipping_cents", 600),
    "Round taxes": build_feature("tax", "tax_cents", 83),
    "Refuse expired": {
        "coupons.py": COUPONS.format(check=EXPIRY_CHECK),
        "tests/test_coupons.py": EXPIRY_TEST,
    },
    "Move carts": {"cart.py": "def count_coupons():\n    return 0\n"},
}
AUTHOR = f"""\
import os
title = os.environ["WAGGLE_PROMPT"].splitlines()[0]
for start, reply in {REPLIES!r}.items():
    if start in title:
        for path, text in {EDITS!r}.get(start, dict()).items():
            open(path, "w").write(text)
        print(reply)
        break
else:
    print("ANSWER: yes")
"""


def run_night(project: Path) -> None:
    """Create `project`, and run its queue until everything that is left needs a person."""

    def run_waggle(*arguments: str, check: bool = True) -> None:
        subprocess.run([sys.executable, "-m", "waggle", *arguments], cwd=project, check=check)

    (project / "tests").mkdir(parents=True)
    for path, text in FILES.items():
        (project / path).write_text(text)
    for command in ("init --quiet -b main", "add .", "commit --quiet -m Start"):
        subprocess.run(["git", *command.split()], cwd=project, check=True)
    run_waggle("init", "--name", "desk")
    run_waggle("ledger", "init")
    (project / ".git/waggle/effects.toml").write_text(EFFECTS)
    (project / ".git/tasks.md").write_text(TASKS)
    run_waggle("import", ".git/tasks.md")
    for title in ("Raise shipping to 600 cents", "Round taxes to the nearest cent"):
        run_waggle("task", "add", title, "--review")
    author = f"ann={shlex.join([sys.executable, '-c', AUTHOR])}"
    reviewer = f"bob={shlex.join([sys.executable, '-c', REVIEWER])}"
    planner = "planner=echo '- [answer] Is the name Honeycomb free?'"
    run_waggle("plan", "Find a name for the shop", "--agent", planner, "--rounds", "1", "--yes")
    run_waggle("work", "--agent", author, "--reviewer", reviewer, check=False)
    # The queue would wait for minutes between the attempts at a task that fails.
    run_waggle("race", "Move carts to the new table", "--agent", author, check=False)


if __name__ == "__main__":
    run_night(Path(sys.argv[1]))
