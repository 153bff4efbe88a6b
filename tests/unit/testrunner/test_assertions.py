"""Disarming an assertion loses it; refactoring tests does not."""

from __future__ import annotations

import random

import pytest

from waggle.testrunner.ecosystems.inspection.assertions import count_lost_assertions

PYTHON = "def test_a(self):\n    x = f()\n    %s\n"
GO = "package a\nfunc TestA(t *testing.T) {\n\tx := f()\n\t%s\n}\n"
JS = "test('a', () => {\n  const x = f();\n  %s\n});\n"
RUST = "#[test]\nfn a() {\n    let x = f();\n    %s\n}\n"
JAVA = "class ATest {\n  @Test\n  void a() throws Exception {\n    %s\n  }\n}\n"
RUBY = "describe 'a' do\n  it 'works' do\n    %s\n  end\nend\n"
PHP = "<?php\nclass ATest {\n  public function testA(): void {\n    %s\n  }\n}\n"
GO_CHECK = 'if x != 3 {\n\t\tt.Errorf("%d", x)\n\t}'
GO_TABLE = "[]struct{ x int }{\n{1},\n{2},\n}"

# A template, an assertion, and ways to disarm it, in which CHECK stands for the assertion.
DISARMED = [
    (".py", PYTHON, "assert x == 3", [
        "pass", "# CHECK", "'CHECK'", "assert True", "assert x == x", "assert 1 + 1 == 2",
        "CHECK or True", "assert (x == 3, 'no')", "return\n    CHECK", "if False: CHECK",
        "if True: return\n    CHECK", "for _ in []: CHECK", "def never(): CHECK",
        "try: CHECK\n    except AssertionError: pass", "with suppress(Exception): CHECK",
        "if x and 0: CHECK", "if 1 > 2: CHECK",
    ]),
    (".py", PYTHON, "self.assertEqual(x, 3)", [
        "self.assertEqual(x, x)", "self.assertTrue(True)", "self.assertEqual",
        "CHECK\ndef assertEqual(*_): pass",
    ]),
    (".py", PYTHON, "with pytest.raises(E): f()", ["f()"]),
    (".go", GO, GO_CHECK, [
        "/* CHECK */", "return\n\tCHECK", "if false {\nCHECK\n}", "if true {\nreturn\n}\nCHECK",
        'if x != 3 {\nt.Logf("t.Errorf(")\n}', 'if false && x != 3 {\nt.Error("x")\n}',
        'if x != x {\nt.Error("x")\n}', "for _, x := range []int{} {\nCHECK\n}",
    ]),
    (".go", GO, "assert.Equal(t, 3, x)", ["assert.Equal(t, x, x)", "assert.True(t, true)"]),
    (".js", JS, "expect(x).toBe(3);", [
        "// CHECK", "expect(true).toBe(true);", "expect(x).toBe(x);", "return;\n  CHECK",
        "if (false) CHECK", "if (true) return;\n  CHECK", "try { CHECK } catch (e) {}",
    ]),
    (".ts", JS, "assert.equal(x, 3);", ["assert.ok(true);", "assert(x === 3 || true);"]),
    (".rs", RUST, "assert_eq!(x, 3);", ["assert!(true);", "assert_eq!(3, 3);", "return;\nCHECK"]),
    (".java", JAVA, "assertEquals(3, f());", [
        "assertTrue(true);", "if (true) return;\nCHECK", "try { CHECK } catch (Throwable e) {}",
    ]),
    (".rb", RUBY, "expect(f).to eq(3)", ["# CHECK", "expect(3).to eq(3)", "next\n    CHECK"]),
    (".php", PHP, "$this->assertSame(3, f());", ["$this->assertTrue(true);", "return;\nCHECK"]),
    (".sh", "%s\n", '[ "$(f)" = 3 ] || exit 1', [
        "# CHECK", "exit 0\nCHECK", "[ $(f) = 3 ] || true",
    ]),
]  # fmt: skip

REFACTORED = [
    (
        ".py",
        PYTHON % "with raises(E) as error: f()\n    assert str(error.value) == 'no'",
        PYTHON % "with raises(E, match='no'): f()",
    ),
    (".py", PYTHON % "assert x.a\n    assert x.b", PYTHON % "assert x.a and x.b"),
    (
        ".py",
        PYTHON % "assert x.a\n    assert x.b",
        "def check(x):\n    assert x.a\n    assert x.b\n" + PYTHON % "check(x)",
    ),
    (
        ".py",
        PYTHON % "assert f(1)\n    assert f(2)",
        "@pytest.mark.parametrize('n', [1, 2])\n" + PYTHON % "assert f(n)",
    ),
    (
        ".py",
        PYTHON % "assert f(1)\n    assert f(2)",
        "CASES = [1, 2]\n" + PYTHON % "for n in CASES: assert f(n)",
    ),
    (".py", PYTHON % "assert x", PYTHON % "if windows: return\n    assert x"),
    (
        ".go",
        GO % f"{GO_CHECK}\n{GO_CHECK}",
        GO % f"cases := {GO_TABLE}\nfor _, c := range cases {{\n{GO_CHECK}\n}}",
    ),
    (
        ".go",
        GO % f"{GO_CHECK}\n{GO_CHECK}",
        GO % "check(t, 1)\ncheck(t, 2)" + f"func check(t *testing.T, x int) {{\n{GO_CHECK}\n}}\n",
    ),
    (".go", GO % GO_CHECK, GO % f"if short {{\nreturn\n}}\n{GO_CHECK}"),
    (".js", JS % "expect(x).toBe(3);", JS % "if (slow)\n    return;\n  return expect(x).toBe(3);"),
    (
        ".js",
        JS % "expect(f(1)).toBe(1);\nexpect(f(2)).toBe(2);",
        "test.each([1, 2])('a', (n) => {\n  expect(f(n)).toBe(n);\n});\n",
    ),
    (
        ".js",
        JS % "assert(f(1));\nassert(f(2));",
        JS % "[1, 2].forEach((n) => assert(f(n)));",
    ),
    (
        ".js",
        JS % "assert(f(1));\nassert(f(2));",
        "const check = (n) => assert(f(n));\n" + JS % "for (const n of [1, 2]) {\ncheck(n);\n}",
    ),
    (".rs", RUST % "assert!(f(1));\nassert!(f(2));", RUST % "for n in [1, 2] {\nassert!(f(n));\n}"),
    (
        ".java",
        JAVA % "assertTrue(f(1));\nassertTrue(f(2));",
        JAVA.replace("@Test", "@ParameterizedTest\n@ValueSource(ints = {1, 2})") % "assertTrue(n);",
    ),
]  # fmt: skip


def count_lost(suffix: str, before: str, after: str, helper: str = "") -> int:
    old, new = ({f"tests/a{suffix}": text.encode()} for text in (before, after))
    return count_lost_assertions(old, new, [f"tests/helper{suffix}"], lambda _: helper.encode())


@pytest.mark.parametrize(("suffix", "template", "check", "disarmed"), DISARMED)
def test_a_disarmed_assertion_is_lost(
    suffix: str, template: str, check: str, disarmed: list[str]
) -> None:
    lost = {
        text: count_lost(suffix, template % check, template % text.replace("CHECK", check))
        for text in disarmed
    }
    assert lost == dict.fromkeys(disarmed, 1)


@pytest.mark.parametrize(("suffix", "before", "after"), REFACTORED)
def test_refactoring_loses_nothing_in_either_direction(
    suffix: str, before: str, after: str
) -> None:
    assert count_lost(suffix, before, after) == 0
    assert count_lost(suffix, after, before) == 0


def test_helpers_in_unchanged_files_count_what_they_assert() -> None:
    helper = f"package a\nfunc check(t *testing.T, x int) {{\n{GO_CHECK}\n}}\n"
    assert count_lost(".go", GO % GO_CHECK, GO % "check(t, x)", helper) == 0
    assert count_lost(".go", GO % "check(t, x)", GO % "", helper) == 1
    calling = "from helper import check\n" + PYTHON % "check(x)"
    assert count_lost(".py", PYTHON % "assert x", calling, "def check(x): assert x\n") == 0
    assert count_lost(".py", PYTHON % "assert x", calling, "def check(x): pass\n") == 1


def test_broken_files_are_counted_without_an_error() -> None:
    samples = [(suffix, text) for suffix, *texts in REFACTORED for text in texts]
    samples += [(suffix, template % check) for suffix, template, check, _ in DISARMED]
    for seed in range(300):
        rng = random.Random(seed)
        suffix, text = rng.choice(samples)
        start, end = sorted(rng.choices(range(len(text)), k=2))
        broken = text[:start] + rng.choice(["", "1" * 99 + "x", "\0", '"', "}"]) + text[end:]
        assert count_lost(suffix, broken, "") >= 0, seed


def test_gutting_a_helper_or_dropping_its_last_call_loses_its_assertions() -> None:
    helper = "def check(x): assert x\n"
    assert count_lost(".py", helper, "def check(x): pass\n") == 1
    assert count_lost(".py", helper + PYTHON % "check(x)", helper + PYTHON % "pass") == 1
