"""Only a forge's driver and the registry know which kinds of forge there are."""

from __future__ import annotations

import re
from pathlib import Path
from typing import cast, get_args

import pytest

import waggle
from waggle.base.errors import WaggleError
from waggle.forge.driver import ForgeDriver
from waggle.forge.traits import load_driver_class, load_traits
from waggle.isolation.catalog.forges import FORGES, ForgeKind
from waggle.isolation.sandbox.forge_tokens import TOKEN_VARIABLES

SOURCE = Path(waggle.__file__).parent
ALLOWED = (
    "forge/drivers/", "isolation/catalog/forges.py",
    # These read file formats that are named after a forge, whichever forge the project uses.
    "workqueue/taskfile/formats/", "workqueue/taskfile/list_plan.py",
    "testrunner/discovery/ci_workflows.py",
)  # fmt: skip


def test_no_other_module_names_a_kind_or_imports_a_driver() -> None:
    pattern = re.compile(rf"""["'](?:{"|".join(FORGES)})["']|waggle\.forge(?:\.| import )drivers""")
    names = (path.relative_to(SOURCE).as_posix() for path in SOURCE.rglob("*.py"))
    others = [name for name in names if not name.startswith(ALLOWED)]
    assert [name for name in others if pattern.search((SOURCE / name).read_text("utf-8"))] == []


@pytest.mark.parametrize("kind", get_args(ForgeKind))
def test_each_kind_has_a_complete_driver_whose_tokens_sandboxes_withhold(kind: ForgeKind) -> None:
    methods = {name for name in vars(ForgeDriver) if not name.startswith("_")} - {"location"}
    assert methods <= {*dir(load_driver_class(kind))}
    traits = load_traits(kind)
    assert load_traits(traits.kind) is traits
    for host in (*traits.hosts, "h.test"):
        assert {*traits.list_token_variables(host, {}), *traits.unusable_tokens} <= TOKEN_VARIABLES


def test_an_unknown_kind_is_an_error() -> None:
    with pytest.raises(WaggleError, match="'gogs' is not a kind of forge"):
        load_traits(cast("ForgeKind", "gogs"))
