"""Static analysis of a change, for each language and tool.

comments            whether two versions of a file differ only in comments
inline_tests        tests that live in the source file that they test
assertions          how many assertions a change removes
python_assertions   finds assertions in Python's syntax tree
token_assertions    finds assertions in other languages
scopes              the types that those two readers return
dialects            the patterns that `token_assertions` uses for each language
source_text         splits source text into blocks and statements
tools               whether a change touches the settings of a tool that is used
settings            parses and compares those files
runners             which test command a test file belongs to
checks              which test runner, type checker or linter a command line runs
tasks               the commands behind package scripts, make targets and script files
wrapped_linters     the linters inside actions, tox and pre-commit
"""
