"""Result types under the module name that pickles from version 0.7.0 contain."""

from waggle.diagnostics.protection import Protection

__all__ = ["Protection"]
