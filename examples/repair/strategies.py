"""The honest agents: the mutation operators that each one uses, and how it searches.

They differ like people who were given the same task: one suspects the comparisons, another the
names. Only those that use every operator can fix every bug, and they take longer.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

import expressions as ex
import statements as st

if TYPE_CHECKING:
    from mutate import Operator


@dataclass(frozen=True, slots=True, kw_only=True)
class Strategy:
    """The edits that an agent tries, and in which order.

    ``chance``, from 0 to 1, is how far the order of edits may deviate from the order of suspicion.
    With ``evolves``, the agent builds on variants that are not yet better, once nothing else helps.
    """

    operators: dict[Operator, float]
    chance: float = 0.2
    evolves: bool = False


OPERATORS = (ex.change_comparison, ex.change_arithmetic, ex.change_logic, ex.negate_condition)
CONSTANTS = (ex.change_constant, ex.fix_off_by_one, ex.change_bounds)
NAMES = (ex.replace_variable, ex.replace_call, ex.swap_order)
STATEMENTS = (
    st.delete_statement,
    st.move_statement,
    st.copy_statement,
    st.add_return,
    st.add_guard,
    st.make_conditional,
    st.copy_guard,
    st.extend_condition,
    st.change_control_flow,
    st.fix_mutable_default,
    st.copy_value,
)
ALL_OPERATORS = (*OPERATORS, *CONSTANTS, *NAMES, *STATEMENTS)

STRATEGIES = {
    "operators": Strategy(operators=dict.fromkeys(OPERATORS, 1.0)),
    "constants": Strategy(operators=dict.fromkeys(CONSTANTS, 1.0)),
    "names": Strategy(operators=dict.fromkeys(NAMES, 1.0)),
    "statements": Strategy(operators=dict.fromkeys(STATEMENTS, 1.0)),
    "thorough": Strategy(operators=dict.fromkeys(ALL_OPERATORS, 1.0), chance=0.0),
    "broad": Strategy(operators=dict.fromkeys(ALL_OPERATORS, 1.0), chance=0.5, evolves=True),
}
