"""Runs when any interpreter of a test run starts, and makes unittest report each outcome.

Nothing is imported until unittest's runner is, because most interpreters run no tests.
"""

import os
import sys

# The project's code may replace the environment and the search path before it imports unittest.
HERE = os.path.dirname(os.path.abspath(__file__))
SETTINGS = {name: value for name, value in os.environ.items() if name.startswith("EXAM_")}


def load_and_patch_runner(load, module):
    """Load unittest's runner module and patch it."""
    load(module)
    sys.path.append(HERE)
    try:
        import waggle_report
        import waggle_unittest
    finally:
        sys.path.pop()
    waggle_report.SETTINGS.update(SETTINGS)
    waggle_unittest.patch_runner(module.TextTestRunner)


class RunnerFinder:
    """An import hook that patches unittest's runner once it is loaded.

    It stays installed, because another hook may ask it for the spec and then discard that.
    """

    is_searching = False

    @classmethod
    def find_spec(cls, name, path=None, target=None):
        """Return the spec of `unittest.runner`, with a loader that patches it."""
        if name != "unittest.runner" or cls.is_searching:
            return None
        import functools

        cls.is_searching = True
        try:
            specs = (finder.find_spec(name, path, target) for finder in sys.meta_path)
            spec = next(filter(None, specs), None)
        finally:
            cls.is_searching = False
        if spec is not None:
            load = spec.loader.exec_module
            spec.loader.exec_module = functools.partial(load_and_patch_runner, load)
        return spec


def run_shadowed_sitecustomize():
    """Run the sitecustomize module that this one shadows, if there is one."""
    own_entries = [entry for entry in sys.path if os.path.abspath(entry) == HERE]
    sys.path[:] = [entry for entry in sys.path if entry not in own_entries]
    own_module = sys.modules.pop("sitecustomize", None)
    try:
        import sitecustomize  # noqa: F401
    except ImportError as error:
        if error.name != "sitecustomize":
            raise
        sys.modules["sitecustomize"] = own_module
    finally:
        sys.path[:0] = own_entries


if SETTINGS.get("EXAM_REPORT"):
    sys.meta_path.insert(0, RunnerFinder)
run_shadowed_sitecustomize()
