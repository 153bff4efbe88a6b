"""Pure functions that merge concurrent edits to a text file.

lines.py         how lines are compared, and the properties of a file as a whole
front_matter.py  merges front matter by key
wrapping.py      recognizes paragraphs that were wrapped again
paragraphs.py    merges wrapped prose that both sides changed
merge.py         applies the change between two texts to a third
stamp.py         the last line of a stamped file, which names its version
versions.py      how two versions differ, and which is nearest to a text
seen_lines.py    which lines a writer without a stamp has evidently seen
base_version.py  infers which text a writer started from, and which readings are saves
conflicts.py     finds lines that two writers changed concurrently
"""
