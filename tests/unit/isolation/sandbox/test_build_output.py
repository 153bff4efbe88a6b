"""Ignored source files get a warning, and build output gets none."""

import pytest

from waggle.isolation.sandbox.build_output import is_build_output

OUTPUT = ["dist/a.js", "build/lib/a.py", "web/coverage/a.html", "web/lib/app.js", "debug.log"]
SOURCES = ["web/lib/orders.js", "src/build/steps.py", "shop/cache/keys.py", "lib/coverage.py"]


@pytest.mark.parametrize("path", OUTPUT + SOURCES)
def test_build_output_is_told_from_source(tmp_path, path):
    (tmp_path / "web/src").mkdir(parents=True)
    (tmp_path / "web/package.json").touch()
    (tmp_path / "web/src/app.ts").touch()
    assert is_build_output(str(tmp_path), path) == (path in OUTPUT)
