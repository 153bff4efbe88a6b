"""Result types under the module name that pickles from version 0.7.0 contain."""

from waggle.diagnostics.findings import Diagnosis

__all__ = ["Diagnosis"]
