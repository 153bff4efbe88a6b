"""Count the starts of the test command for seven tasks with two attempts each, on Django.

The two attempts at a task differ in their source and in their tests. The first two tasks take the
same migration number. The application's `manage.py` keeps the count itself.
"""

from __future__ import annotations

import json
import sys
import tempfile
from collections import Counter
from pathlib import Path

from msgspec import Struct

from bench.applications.ci_steps import run_program
from bench.errors import BenchmarkError
from bench.speed.commands import WAGGLE

TASKS = 7
STARTS_PER_TASK_MAX = 14
MANAGE = """\
import os
from django.core.management import execute_from_command_line

with open("@ROOT@/marks/starts", "a") as log:
    print("start", file=log)
os.environ["DJANGO_SETTINGS_MODULE"] = "settings"
execute_from_command_line()
"""
SETTINGS = """\
INSTALLED_APPS = ["shop"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}}
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
"""
MODELS = """\
from django.db import models


class Product(models.Model):
    pass


class Order(models.Model):
    pass
"""
FIRST_MIGRATION = """\
from django.db import migrations, models


class Migration(migrations.Migration):
    operations = [
        migrations.CreateModel(name, [("id", models.AutoField(primary_key=True))])
        for name in ("Product", "Order")
    ]
"""
TEST = """\
from django.test import TestCase
from shop import {name}


class Case(TestCase):
    def test_{name}(self):
        self.assertEqual({name}.total(2), 10)
"""
AGENT = r'''
import re, sys, time
from pathlib import Path

name, variant = re.search(r"Work on (\w+)", sys.stdin.read())[1], int(sys.argv[1])
module, source, tests = name, Path(f"shop/{name}.py"), Path(f"shop/tests/test_{name}.py")
if model := {"stock": "Product", "quantity": "Order"}.get(name):
    marks = Path("@ROOT@/marks")
    (marks / f"{name}.started").touch()
    while len(list(marks.glob("*.started"))) < 2:  # so that both take the same number
        time.sleep(0.1)
    field = f"models.{'Big' * (variant - 1)}IntegerField(default=0)"
    module, source = "models", Path("shop/models.py")
    start = f"class {model}(models.Model):\n    "
    source.write_text(source.read_text().replace(f"{start}pass", f"{start}{name} = {field}"))
    last = max(Path("shop/migrations").glob("0*.py"))
    last.with_name(f"{int(last.name[:4]) + 1:04}_{name}.py").write_text(f"""\
from django.db import migrations, models

class Migration(migrations.Migration):
    dependencies = [("shop", "{last.stem}")]
    operations = [migrations.AddField("{model}", "{name}", {field})]
""")
    check = f"models.{model}.objects.create({name}={variant}).{name}, {variant}"
elif source.exists():
    fix = "max(count, 0) * 5" if variant == 1 else "count * 5 if count > 0 else 0"
    source.write_text(source.read_text().replace("count * 5", fix))
    check = f"{name}.total(-{variant}), 0"
else:
    source.write_text(f"def half(amount):\n    return amount * {variant} / {2 * variant}\n")
    check = f"{name}.half({2 * variant}), {variant}"
text = f"from django.test import TestCase\nfrom shop import {module}\n\nclass Case(TestCase):"
if tests.exists():
    text = tests.read_text()
text += f"\n    def test_{name}_{variant}(self):\n        self.assertEqual({check})\n"
tests.write_text(text)
'''
"""Adds a field (two tasks), fixes a function (three) or adds a module (two), each with a test."""
SCENARIO = """
root=$1 python=$2 waggle=$3
PATH=$(dirname "$python"):$PATH
export WAGGLE_WORKTREES="$root/worktrees" WAGGLE_WRITABLE="$root/marks"
git init -q -b main
git config user.name bench
git config user.email bench@example.org
git add -A
git commit -qm Start
git tag start
{
  "$waggle" init
  for name in stock quantity fee coupon tax refund tip; do "$waggle" task add "Work on $name"; done
  "$waggle" work --race 2 --jobs 4 --readable "$root/bin" \\
    --agent "python $root/bin/agent.py 1" --agent "python $root/bin/agent.py 2" \\
    --reviewer "sh $root/bin/reviewer.sh"
  "$waggle" land
} >&2
git diff --name-only start main -- shop/tests
"""
"""Works through the tasks, and prints the test files whose change landed."""


class Starts(Struct, frozen=True):
    """How often the test command started, from the baseline to the landing."""

    total: int
    by_purpose: dict[str, int]
    """The runs as waggle itself recorded them."""


def count_starts() -> Starts:
    """Let waggle land the tasks, and return the count."""
    files = {
        ".gitignore": "__pycache__\n",
        ".waggle.toml": 'tests = ["python manage.py test"]\n',
        "manage.py": MANAGE,
        "settings.py": SETTINGS,
        "shop/__init__.py": "",
        "shop/models.py": MODELS,
        "shop/migrations/__init__.py": "",
        "shop/migrations/0001_initial.py": FIRST_MIGRATION,
        "shop/tests/__init__.py": "",
        "../bin/agent.py": AGENT,
        "../bin/reviewer.sh": "if grep -q '^Compare two'; then echo 0; else echo APPROVE; fi\n",
        "../marks/starts": "",
    }
    for name in ("cart", "fee", "tax", "tip"):
        files[f"shop/{name}.py"] = "def total(count):\n    return count * 5\n"
        files[f"shop/tests/test_{name}.py"] = TEST.format(name=name)
    with tempfile.TemporaryDirectory(prefix="waggle-django-") as directory:
        root = Path(directory).resolve()
        for name, text in files.items():
            path = root / "project" / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text.replace("@ROOT@", str(root)))
        arguments = (str(root), sys.executable, str(WAGGLE))
        landed = run_program(root / "project", "sh", "-ec", SCENARIO, "sh", *arguments).split()
        if len(landed) != TASKS:
            raise BenchmarkError(f"only {len(landed)} of {TASKS} tasks landed")
        purposes = Counter(
            json.loads(line)["purpose"]
            for path in (root / "project/.git").rglob("test-runs.jsonl")
            for line in path.read_text().splitlines()
        )
        return Starts(len((root / "marks/starts").read_text().splitlines()), dict(purposes))
