"""The variables that make a tool use what is installed."""

from __future__ import annotations

import pytest
from tests.support.testrunner.toolchains import write_files

from waggle.testrunner.ecosystems.project_files import Project
from waggle.testrunner.ecosystems.python import PYTHON

PACKAGES = ".venv/lib/python3.12/site-packages"
EDITABLE = {f"{PACKAGES}/app-1.dist-info/direct_url.json": '{"dir_info": {"editable": true}}'}


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        (EDITABLE, {"UV_NO_SYNC": "1"}),
        ({f"backend/{PACKAGES}/six-1.dist-info/RECORD": ""}, {"UV_NO_SYNC": "1"}),
        ({".venv/pyvenv.cfg": ""}, None),
        ({**EDITABLE, f"{PACKAGES}/lib-1.dist-info/direct_url.json": '{"dir_info": {}}'}, None),
    ],
)
def test_uv_syncs_only_if_the_environment_is_empty_or_holds_a_copy(tmp_path, files, expected):
    write_files(tmp_path, files)
    assert PYTHON.build_offline_variables(Project(str(tmp_path), {})) == expected
