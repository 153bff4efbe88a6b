"""Edit a shared file as agents do, by reading, waiting and rewriting: writer.py FILE NAME SEED."""

import fcntl
import os
import random
import sys
import time
from contextlib import contextmanager

file, name, seed = sys.argv[1], sys.argv[2], int(sys.argv[3])
rng = random.Random(seed)


@contextmanager
def exclude_other_writers():
    """Keep these programs from tearing each other's texts, which would not be waggle's doing.

    Two that have the file open together leave the end of the longer text behind the shorter one.
    waggle takes no lock, so it still reads and swaps the file at any moment.
    """
    with open(f"{file}.lock", "wb") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


for n in range(8):
    with exclude_other_writers(), open(file, encoding="utf-8") as source:
        lines = source.read().splitlines()
    time.sleep(rng.uniform(0.1, 1.5))
    lines.insert(rng.randint(1, len(lines)), f"- {name} {n}")
    written = rng.choice((file, f"{file}.{name}"))
    with exclude_other_writers():
        with open(written, "w", encoding="utf-8") as target:
            target.write("\n".join(lines) + "\n")
        if written != file:
            os.replace(written, file)
