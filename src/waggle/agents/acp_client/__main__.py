"""Run this directory as a top-level package, since waggle may not be importable in a sandbox."""

import importlib
import os
import sys

if __name__ == "__main__":
    parent, package = os.path.split(sys.path.pop(0))  # Python puts this directory first.
    sys.path.append(parent)  # Last, so that its other modules cannot shadow the standard library.
    importlib.import_module(f"{package}.cli").main()
