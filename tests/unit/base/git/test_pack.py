"""Git reads every pack that waggle writes and finds the intended objects in it."""

from __future__ import annotations

import os
import random

import pytest
from tests.conftest import World

from waggle.base.git.libgit2 import Objects
from waggle.base.git.pack import Pack, compute_object_id
from waggle.base.git.repo import BLOB_MODE
from waggle.base.git.trees import TreeBuilder

SEEDS = 100 if os.environ.get("WAGGLE_TESTS") == "soak" else 3


@pytest.mark.parametrize("seed", range(SEEDS))
def test_any_series_of_blob_versions_can_be_read_back(world: World, seed: int) -> None:
    rng, pack = random.Random(seed), Pack()
    versions = [b"first"]
    pack.add("blob", versions[0])
    for _ in range(80):
        old = versions[-1]
        start, end = sorted(rng.choice((0, len(old), rng.randint(0, len(old)))) for _ in range(2))
        new = old[:start] + rng.randbytes(rng.choice((0, 0, 1, 127, 128, 70_000))) + old[end:]
        pack.add("blob", new)
        versions.append(new)
    objects = Objects(world.create_repository("one", "--bare").common_dir)
    objects.import_pack(bytes(pack), "--strict")
    assert [objects.read_bytes(compute_object_id("blob", data)) for data in versions] == versions


@pytest.mark.parametrize("seed", range(SEEDS))
def test_directories_can_be_filled_emptied_and_replaced_by_files(world: World, seed: int) -> None:
    rng, pack = random.Random(seed), Pack()
    objects = Objects(world.create_repository("one", "--bare").common_dir)
    oracle = Objects(world.create_repository("two", "--bare").common_dir)
    root, files, trees = TreeBuilder(objects), dict[str, bytes](), list[str]()
    for number in range(60):
        path = "/".join(rng.choices(("a", "a.b", "c"), k=rng.randint(1, 3)))
        clears_all = number % 20 == 19
        for old in list(files):
            if clears_all or f"{old}/".startswith(f"{path}/") or path.startswith(f"{old}/"):
                del files[old]
                root.set_entry(old.encode(), b"", "")
        if not clears_all and rng.random() < 0.7:
            files[path] = b"%d" % number
            root.set_entry(path.encode(), BLOB_MODE, pack.add("blob", files[path]))
        trees.append(root.write(pack))
        assert trees[-1] == oracle.write_tree(files)
    objects.import_pack(bytes(pack), "--strict")
    assert [objects.read_bytes(tree) for tree in trees] == [
        oracle.read_bytes(tree) for tree in trees
    ]
