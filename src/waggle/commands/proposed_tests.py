"""Result types under the module name that pickles from version 0.7.0 contain."""

from waggle.project.proposals import ProposedServices, ProposedTests

__all__ = ["ProposedServices", "ProposedTests"]
