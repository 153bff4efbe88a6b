"""All that waggle knows of languages and their tools; nothing else in exam/ knows any by name.

ecosystem    what there is to say of one: subclass `Ecosystem`, and add yours to the list below
project      a stranger's project: its files; kit: what test runners are handed
inspection/  what can be read from a change: comments, assertions, runner settings
packages/    dependency files, and the commands that install what they list
calls, literals, values, manifests    what several of them read in the same way
"""

from __future__ import annotations

from waggle.exam.ecosystems.deno import DENO
from waggle.exam.ecosystems.ecosystem import Ecosystem
from waggle.exam.ecosystems.go import GO
from waggle.exam.ecosystems.java import JAVA
from waggle.exam.ecosystems.make import MAKE
from waggle.exam.ecosystems.node import NODE
from waggle.exam.ecosystems.others import OTHERS
from waggle.exam.ecosystems.php import PHP
from waggle.exam.ecosystems.python import PYTHON
from waggle.exam.ecosystems.ruby import RUBY
from waggle.exam.ecosystems.rust import RUST

ECOSYSTEMS: tuple[Ecosystem, ...] = (
    PYTHON, DENO, NODE, RUST, GO, JAVA, RUBY, PHP, MAKE, OTHERS,
)  # fmt: skip
"""In this order their tests are looked for."""
