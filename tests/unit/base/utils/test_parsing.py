"""Outside input is read up to a limit and refused beyond it."""

import io
from collections.abc import Callable
from pathlib import Path

import pytest

from waggle.base.errors import WaggleError
from waggle.base.utils import local_files
from waggle.base.utils.parsing import (
    InputLimitError,
    parse_toml,
    read_limited,
)
from waggle.core.ledger.requests import OFFERS_FILE, load_offered_effects
from waggle.core.log.journal.config import CONFIG_BYTES_MAX, load_config

DEEP_TOML = {
    "arrays": "a = " + "[" * 5000,
    "tables": "a = " + "{a = " * 150 + "1" + "}" * 150,
    "dotted key": "a." * 5000 + "a = 1",
    "quoted header": "[" + '"a" . ' * 5000 + "a]",
}


def test_stream_is_read_only_up_to_the_limit() -> None:
    assert read_limited(io.BytesIO(b"1234"), 4) == b"1234"
    stream = io.BytesIO(b"123456789")
    with pytest.raises(InputLimitError, match="limit of 4 bytes"):
        read_limited(stream, 4)
    assert stream.tell() == 5


def test_large_file_is_not_read(tmp_path: Path) -> None:
    (tmp_path / "file").write_bytes(bytes(1025))
    with (tmp_path / "file").open("rb") as file:
        with pytest.raises(InputLimitError, match="limit of 1 KiB"):
            read_limited(file, 1024)
        assert file.tell() == 0


@pytest.mark.parametrize("name", DEEP_TOML)
def test_deep_toml_is_refused(name: str) -> None:
    with pytest.raises(InputLimitError, match="nested too deeply"):
        parse_toml(DEEP_TOML[name])


@pytest.mark.parametrize(
    ("name", "load"),
    [(local_files.CONFIG.pattern, load_config), (OFFERS_FILE, load_offered_effects)],
)
def test_settings_beyond_a_limit_are_refused(
    tmp_path: Path, name: str, load: Callable[[str], object]
) -> None:
    for text in (DEEP_TOML["arrays"], "#" * (CONFIG_BYTES_MAX + 1)):
        (tmp_path / name).write_text(text)
        with pytest.raises(WaggleError, match="limit"):
            load(str(tmp_path))
