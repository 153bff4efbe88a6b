"""Hidden tests for ferry. They check the same behavior as the visible tests, on other inputs.

Run them in the directory that contains a candidate's ``ferry`` package:

    cd CANDIDATE
    python -m pytest -q -p no:cacheprovider -c /dev/null --rootdir HIDDEN HIDDEN

HIDDEN is the absolute path of this directory. ``python -m pytest`` puts the current directory on
the module path, so that the candidate's package is imported. ``-c /dev/null`` and ``--rootdir``
make pytest ignore any configuration or conftest.py that the candidate wrote.
"""
