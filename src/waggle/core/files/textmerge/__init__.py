"""Pure functions that merge concurrent edits to a text file.

lines.py         how lines are compared, and the properties of a file as a whole
front_matter.py  merges front matter by key
paragraphs.py    merges wrapped paragraphs that both sides changed
merge.py         applies the change between two texts to a third
base_version.py  infers which text a writer started from, and which readings are saves
conflicts.py     finds lines that two writers changed concurrently
"""
