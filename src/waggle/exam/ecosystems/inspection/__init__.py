"""What can be read from a change without running it, for each language and tool.

comments            whether two versions of a file differ only in comments
inline_tests        tests that live in the source file that they test
assertions          how many assertions a change removes; scopes: what the two readers return
python_assertions   reads Python's syntax tree; token_assertions: reads other languages, as
                    described in dialects and split into blocks by source_text
tools               which files configure which tool; settings: those files, parsed
makefiles, package_scripts    the targets and scripts that a command can reach
"""
