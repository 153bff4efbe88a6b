"""Result types under the module name that pickles from version 0.7.0 contain."""

from waggle.decisions.answers import AnswerConsequences

__all__ = ["AnswerConsequences"]
