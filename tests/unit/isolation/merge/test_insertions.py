"""Two insertions are both kept only if neither can change the meaning of the other."""

import pytest

from waggle.isolation.merge.insertions import are_independent

INDEPENDENT = [
    ("a.py", "\ndef a(x):\n    return x\n", "\ndef b(x):\n    return x\n"),
    ("a.py", "@cache\ndef a(): ...\n", "@cache\ndef b(): ...\n"),
    ("a.py", "# Why.\na = 1\n", "b = 2\n"),
    ("a.js", "  it('a', () => {\n    x()\n  })\n", "  it('b', () => {\n    x()\n  })\n"),
    ("a.go", "func (s S) A() {\n}\n", "func (s S) B() {\n}\n"),
    ("a.yml", "db:\n  port: 1\n", "cache:\n  port: 2\n"),
    ("a.toml", "ttl = 1\n", "[db]\nport = 2\n"),
    ("a.md", "- One\n", "- Two\n"),
    ("a.md", "## One\n\nSome text.\n", "## Two\n\nMore text.\n"),
]
DEPENDENT = [
    ("a.py", "def a(x): ...\n", "def a(y): ...\n"),
    ("a.py", "def a(): ...\n", "async def a(): ...\n"),
    ("a.py", "class A: ...\n", "A = 1\n"),
    ("a.js", "export function a() {\n}\n", "const a = 1\n"),
    ("a.java", "  public int a() {\n  }\n", "  private long a() {\n  }\n"),
    ("a.yml", "ttl: 1\n", '"ttl": 2\n'),
    ("a.yml", "db:\n  port: 1\n", "  public: true\n"),
    ("a.yml", "  public: true\n", "db:\n  port: 1\n"),
    ("a.toml", "[db]\nport = 2\n", "ttl = 1\n"),
    ("a.md", "## Fixed\n- One\n", "## Fixed\n- Two\n"),
    ("a.md", "## Removed\n- One\n", "- Two\n"),
    ("a.md", "## 2.0\n- One\n", "### Fixed\n- Two\n"),
    ("a.rst", "Removed\n-------\n\n- One\n", "- Two\n"),
]


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
@pytest.mark.parametrize("case", INDEPENDENT + DEPENDENT)
def test_only_whole_blocks_without_a_common_name_are_independent(case, newline):
    path, *texts = case
    earlier, later = (text.replace("\n", newline).encode() for text in texts)
    assert are_independent(path, earlier, later, b"") == (case in INDEPENDENT)
