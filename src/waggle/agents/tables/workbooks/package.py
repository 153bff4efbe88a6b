"""The ZIP archive of a workbook, its XML parts, and the links between them. Pure."""

from __future__ import annotations

import io
import posixpath
import re
import zipfile
import zlib
from collections.abc import Iterable, Iterator, Mapping
from urllib.parse import unquote
from xml.parsers import expat
from xml.sax.saxutils import quoteattr

from msgspec import Struct

UNPACKED_BYTES_MAX = 256 * 1024 * 1024
ELEMENTS_MAX = 1_000_000
"""For a part without cells, whose elements are all kept in memory."""
READ_ERRORS = (
    ValueError, LookupError, ArithmeticError, RuntimeError, EOFError, OSError,
    zipfile.BadZipFile, zlib.error, expat.ExpatError,
)  # fmt: skip
"""What reading a damaged workbook can raise."""
_COMPRESSION_LEVEL = 3
_START_TAG = re.compile(rb"""<[^\s/>]+(?:\s+[^\s=]+\s*=\s*(?:"[^"]*"|'[^']*'))*\s*(/?)>""")


class WorkbookLimitError(ValueError):
    """A workbook is beyond a limit. The message says which."""


class Element(Struct, gc=False):
    """An XML element, and where it is in its part."""

    tag: str
    """Its name with the prefix of its namespace, which differs between programs."""
    attributes: dict[str, str]
    start: int
    end: int = 0
    """Where its end tag starts."""
    parent: str = ""
    text: str = ""

    @property
    def name(self) -> str:
        """Its name without a prefix."""
        return self.tag.rpartition(":")[2]

    @property
    def prefix(self) -> str:
        """What the name of a new child starts with."""
        return self.tag.removesuffix(self.name)


class XmlEdit(Struct, frozen=True, order=True, gc=False):
    """Replaces the bytes of a part from `start` to `end`."""

    start: int
    end: int
    data: bytes


class Package:
    """The archive in `data`. Its methods raise `READ_ERRORS`."""

    def __init__(self, data: bytes) -> None:
        self._archive = zipfile.ZipFile(io.BytesIO(data))
        members = self._archive.infolist()
        if sum(member.file_size for member in members) > UNPACKED_BYTES_MAX:
            raise WorkbookLimitError(f"it unpacks to more than {UNPACKED_BYTES_MAX >> 20} MiB")
        # The format allows no other methods, and zipfile does not limit how much they unpack.
        methods = {member.compress_type for member in members}
        if not methods.issubset({zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED}):
            raise ValueError("it is compressed in a way that workbooks do not use")
        self._members = {_normalize_name(member.filename): member for member in members}

    def read(self, part: str) -> bytes:
        """Return the content of `part`."""
        member = self._members.get(_normalize_name(part))
        if member is None:
            raise ValueError(f"its part {part} is missing")
        with self._archive.open(member) as file:
            # Without a size, zipfile would unpack more than the member has declared.
            return file.read(member.file_size + 1)

    def list_parts(self) -> list[str]:
        """Return the names of all parts."""
        return [member.filename for member in self._members.values()]

    def list_elements(self, part: str, name: str = "") -> list[Element]:
        """Return the elements of `part` in their order, or only those called `name`."""
        elements = parse_elements(self.read(part))
        return [element for element in elements if name in {"", element.name}]

    def find_links(self, owner: str, kind: str) -> dict[str, str]:
        """Return the parts of a `kind` that the part `owner` refers to, by the ids of the links."""
        directory, name = posixpath.split(owner)
        links = posixpath.join(directory, "_rels", f"{name}.rels")
        if _normalize_name(links) not in self._members:
            return {}
        parts = {}
        for link in self.list_elements(links, "Relationship"):
            if link.attributes["Type"].endswith(f"/{kind}"):
                path = posixpath.join("/", directory, link.attributes["Target"])
                parts[link.attributes["Id"]] = posixpath.normpath(path).lstrip("/")
        return parts

    def copy(self, edits: Mapping[str, Iterable[XmlEdit]]) -> bytes:
        """Return the archive with the sorted `edits` of some parts. Its bytes never vary."""
        edits_by_name = {_normalize_name(part): own for part, own in edits.items()}
        data = io.BytesIO()
        with zipfile.ZipFile(data, "w") as archive:
            for name, member in self._members.items():
                undated = zipfile.ZipInfo(member.filename)
                undated.compress_type = zipfile.ZIP_DEFLATED
                undated.compress_level = _COMPRESSION_LEVEL
                # A large sheet is written piece by piece, so that it is never in memory twice.
                with archive.open(undated, "w") as file:
                    content = self.read(member.filename)
                    file.writelines(_apply_edits(content, edits_by_name.get(name, ())))
        return data.getvalue()


def _normalize_name(part: str) -> str:
    return unquote(part).replace("\\", "/").lower()


def _apply_edits(xml: bytes, edits: Iterable[XmlEdit]) -> Iterator[bytes]:
    done = 0
    for edit in edits:
        yield xml[done : edit.start] + edit.data
        done = edit.end
    yield xml[done:]


def create_parser(xml: bytes) -> expat.XMLParserType:
    """Return a parser for `xml` that expands no entities. Raise ValueError if it is UTF-16."""

    def refuse_document_type(*_: object) -> None:
        raise ValueError("its XML declares a document type, which no spreadsheet program writes")

    # Edits are ASCII, and would garble such a part.
    if b"\0" in xml[:4]:
        raise ValueError("its XML is encoded in UTF-16")
    parser = expat.ParserCreate()
    parser.buffer_text = True
    parser.StartDoctypeDeclHandler = refuse_document_type
    return parser


def parse_elements(xml: bytes) -> list[Element]:
    """Return all elements of `xml` in their order."""
    parser = create_parser(xml)
    elements: list[Element] = []
    ancestors = [Element("", {}, 0)]

    def start_element(tag: str, attributes: dict[str, str]) -> None:
        if len(elements) == ELEMENTS_MAX:
            raise WorkbookLimitError(f"one of its parts has more than {ELEMENTS_MAX:,} elements")
        element = Element(tag, attributes, parser.CurrentByteIndex, parent=ancestors[-1].name)
        elements.append(element)
        ancestors.append(element)

    def end_element(_tag: str) -> None:
        ancestors.pop().end = parser.CurrentByteIndex

    def add_text(text: str) -> None:
        ancestors[-1].text += text

    parser.StartElementHandler = start_element
    parser.EndElementHandler = end_element
    parser.CharacterDataHandler = add_text
    parser.Parse(xml, True)  # noqa: FBT003 - expat takes no keywords
    return elements


def encode_xml(text: str) -> bytes:
    """Return the XML `text` as ASCII, which fits every part that `create_parser` takes."""
    return text.encode("ascii", errors="xmlcharrefreplace")


def format_tag(tag: str, attributes: Mapping[str, object], *, is_empty: bool = True) -> bytes:
    """Return an element without content, or else only its start tag."""
    pairs = "".join(f" {name}={quoteattr(str(value))}" for name, value in attributes.items())
    slash = "/" if is_empty else ""
    return encode_xml(f"<{tag}{pairs}{slash}>")


def match_start_tag(xml: bytes, start: int) -> re.Match[bytes]:
    """Return the tag that the parser has found at `start`. Group 1 is the slash of an empty one."""
    match = _START_TAG.match(xml, start)
    if match is None:
        raise ValueError("its XML has a malformed tag")
    return match


def set_attributes(xml: bytes, element: Element, **values: object) -> XmlEdit:
    """Return the edit of `xml` that gives `element` these attributes, and keeps its others."""
    match = match_start_tag(xml, element.start)
    tag = format_tag(element.tag, {**element.attributes, **values}, is_empty=bool(match[1]))
    return XmlEdit(element.start, match.end(), tag)


def replace_element(xml: bytes, element: Element, data: bytes) -> XmlEdit:
    """Return the edit of `xml` that puts `data` in the place of the whole `element`."""
    match = match_start_tag(xml, element.start)
    if match[1]:
        return XmlEdit(element.start, match.end(), data)
    return XmlEdit(element.start, xml.index(b">", element.end) + 1, data)
