"""How tests assert, define helpers and loop over tables, for each language but Python."""

from __future__ import annotations

from msgspec import Struct
from msgspec.structs import replace


class Dialect(Struct, frozen=True, kw_only=True):
    """Patterns over source text whose comments and strings are blanked."""

    lexer: str
    assertion: str
    """A check of values, which is worthless if they are all literals or are the same."""
    failure: str = "(?!)"
    """A statement that fails the test, or any check whose arguments are not inspected."""
    definition: str
    """The start of a function; the group that matches is its name."""
    entry: str = "(?!)"
    """The name of a function that the runner calls."""
    annotation: str = "(?!)"
    """What precedes a function that the runner calls."""
    exit: str = r"return\b"
    """A statement after which the rest of its block does not run."""
    loop: str = "(?!)"
    """A loop, up to the start of the table that it runs over."""
    shares_directory: bool = False
    """Whether a file can use functions from its directory without importing them."""
    by_indentation: bool = False


_METHOD = (
    r"\b(?!(?:if|for|foreach|while|switch|catch|try|synchronized|function|using|lock)\b)(?<!new )"
    r"(\w++)\s*+(?=\([^(){};]*+(?:\([^(){};]*+\)[^(){};]*+)*+\)\s*+"
    r"(?:throws [\w., ]++|:[^{};\n]++)?\s*+\{)"
)
_GO = Dialect(
    lexer="go",
    assertion=r"\b(?:assert|require|is|qt|check)\.(?!New\b)[A-Z]\w*(?=\()"
    r"|\b(?:Expect|Eventually|So|(?:assert|Assert)\w*)(?=\()"
    r"|(?:\b(?:s|suite)|\b(?:Require|Assert)\(\))\.(?:Not?)?"
    r"(?:Equal|True|False|Nil|Error|Len|Contains|Empty)\w*(?=\((?!\)))",
    failure=r"(?<!\bfmt)(?<!\berrors)(?<!\bhttp)\.(?:Errorf?\((?!\))|Fatalf?\(|Fail(?:Now)?\()"
    r"|\bpanic\(",
    definition=r"\bfunc\s+(?:\([^()]*\)\s*)?(\w+)(?=[(\[])|\b(\w+)\s*:?=\s*(?=func\b)",
    entry=r"Test|Fuzz|Example|Benchmark|Setup|TearDown|init$|_$",
    exit=r"(?:return|continue|\w+\.Skip(?:f|Now)?|os\.Exit)\b",
    loop=r"\brange\s+",
    shares_directory=True,
)
_JAVASCRIPT = Dialect(
    lexer="javascript",
    assertion=r"\b(?:assert\w*(?:\.\w+)*|expect(?:Type\w*|Error|Assignable|\.soft)?"
    r"|t\.(?:is|not|ok|notOk|true|false|truthy|falsy|like|regex|snapshot|match|same|\w*[eE]quals?"
    r"|\w*[tT]hrows\w*|rejects)|(?:deepStrict|strict|deep)Equal)(?=\(|<[^\n]*>\()",
    failure=r"\.should\b|\bshould\.\w|\b(?:assert\.|t\.|expect\.)?fail\(|\.expect\("
    r"|\bthrow new (?:assert\.)?AssertionError"
    r"|\bif\b[^\n{]{0,200}(?:\{\s*)?\b(?:throw\b|process\.exit\(1)",
    definition=r"\bfunction\b[ *]*(\w+)|\b(?:const|let|var)\s+(\w+)\s*=\s*(?:async\b\s*)?"
    r"(?=function\b|\w+\s*=>|\([^()]*\)[^=;\n]*=>)",
    exit=r"(?:return|continue|this\.skip|process\.exit)\b",
    loop=r"\bfor\s*(?=\()|\b(?:it|test|describe)(?:\.\w+)?\.(?:each|for)\s*(?=\()",
)
_JAVA = Dialect(
    lexer="java",
    assertion=r"\b(?:assert\w*|Assert\.\w+|verify\w*|expectThrows|then)(?=\s*[(<])|\bassert\b",
    failure=r"\b(?:Assert\.)?[fF]ail\s*\(|\bthrow new Assertion\w+|\bexpected\s*=\s*[\w.]+\.class"
    r"|\.(?:andExpect|expect|expectMessage|Should|should[A-Z]\w*)\(|\bshould[A-Z]\w*\b",
    definition=_METHOD,
    entry=r"[tT]est|setUp|tearDown|main$",
    annotation=r"@\w*(?:Test|Before|After|Override|Property)|\[(?:Fact|Theory|Test)",
    exit=r"(?:return|continue)\b",
    loop=r"\bfor(?:each)?\s*(?=\()|@(?:Value|Csv)Source\s*(?=\()",
)
_RUST = Dialect(
    lexer="rust",
    assertion=r"\b(?:\w+_)?assert\w*!?(?=\s*[(\[{])",
    failure=r"\b(?:panic|unreachable)!|\bshould_panic\b|\.(?:unwrap_err|expect_err|assert)\(",
    definition=r"\bfn\s+(\w+)|\bmacro_rules!\s*(\w+)",
    entry="main$",
    annotation=r"#\[[\w:]*(?:test|bench|quickcheck)",
    exit=r"(?:return|continue)\b",
    loop=r"\bfor\b[^{};\n]*?\bin\s+",
)
_RUBY = Dialect(
    lexer="ruby",
    assertion=r"\b(?:assert\w*|refute\w*|expect)\b",
    failure=r"\b(?:is_expected|should(?:_not)?|must_\w+|wont_\w+|flunk)\b",
    definition=r"\bdef\s+(?:self\.)?(\w+)",
    entry="test|setup|teardown",
    exit=r"(?:return|next|skip)\b(?![^\n]*\b(?:unless|if(?! true))\b)",
    by_indentation=True,
)
_PHP = Dialect(
    lexer="php",
    assertion=r"\b(?:assert\w*|expect)(?=\s*\()",
    failure=r"(?:->|::)(?:fail|expects|expect[A-Z]\w*)\(",
    definition=r"\bfunction\s+(\w+)",
    entry="test|setUp|tearDown|it_",
    annotation=r"#\[Test|\bpublic\b",
    exit=r"(?:return|continue|exit)\b|\$this->markTest",
    loop=r"\bforeach\s*(?=\()",
)
_SHELL = Dialect(
    lexer="bash",
    assertion="(?!)",
    failure=r"(?m)^(?![^\n]*\|\|\s*(?:true|:|exit 0)(?:\s|$))"
    r"(?![ \t]*(?:true\b|\[ (\S+) ==? \1 \]))"
    r"(?:[ \t]*(?:! )?(?:\[\[?|test|[ef]?grep|diff|cmp|assert\w*|refute\w*)[ \t](?!\()"
    r"|[^\n]*?(?:\|[ \t]*(?:[ef]?grep|diff|cmp)\b|\b(?:exit|return) [1-9]))",
    definition=r"(?m)^[ \t]*(?:function\s+(\w+)|(\w+)(?=\s*\(\)))",
    entry="test|setup|teardown",
    exit=r"(?:exit|return|skip)(?: 0)?[ \t]*(?=[;\n])",
    by_indentation=True,
)
_C = replace(
    _JAVA,
    lexer="cpp",
    assertion=r"\b(?:\w*(?:assert|ASSERT|EXPECT|CHECK|REQUIRE)\w*)(?=\s*\()",
    failure=r"\b(?:FAIL|ADD_FAILURE|abort)\s*\(",
    entry=r"TEST|[tT]est|main$|SetUp|TearDown",
)
_OTHER = replace(
    _RUBY,
    assertion=r"\b(?:assert\w*|refute\w*|expect|XCTAssert\w*|is_deeply|is|isnt|ok|like)\b",
    failure="(?!)",
)

DIALECTS = {
    ".go": _GO,
    **dict.fromkeys((".js", ".mjs", ".cjs", ".jsx"), _JAVASCRIPT),
    **dict.fromkeys((".ts", ".mts", ".cts", ".tsx"), replace(_JAVASCRIPT, lexer="typescript")),
    ".java": _JAVA,
    ".kt": replace(_JAVA, lexer="kotlin"),
    ".cs": replace(_JAVA, lexer="csharp"),
    ".rs": _RUST,
    ".rb": _RUBY,
    ".php": _PHP,
    **dict.fromkeys((".sh", ".bash", ".bats", ".zsh"), _SHELL),
    **dict.fromkeys((".c", ".h", ".cc", ".cpp", ".cxx", ".hpp"), _C),
    # For Python that is newer than this interpreter, and so has no syntax tree here.
    ".py": replace(_OTHER, lexer="python", assertion=r"\b(?:assert\w*|raises|warns)\b"),
    **{
        suffix: replace(_OTHER, lexer=lexer)
        for suffix, lexer in (
            (".t", "perl"), (".exs", "elixir"), (".swift", "swift"), (".dart", "dart"),
            (".lua", "lua"), (".scala", "scala"), (".groovy", "groovy"),
        )
    },
}  # fmt: skip
