"""What can be read from a change without running it, for each language and tool.

comments       whether two versions of a file differ only in comments
inline_tests   tests that live in the source file that they test
"""
