"""Run the chain as a DBOS workflow: `python -m bench.decide.dbos_chain DIRECTORY STEPS`."""

from __future__ import annotations

import json
import sys

from dbos import DBOS, SetWorkflowID

from bench.decide.workload import START_VALUE, ScriptedModel, find_winner

MODEL = ScriptedModel()


@DBOS.step()
def take_sample(value: int, step: int, sample: int) -> int:
    return MODEL.answer(value, step, sample)


@DBOS.step()
def record_choice(winner: int) -> int:
    """Store the decision, as the other systems do."""
    return winner


@DBOS.workflow()
def run_chain(steps: int) -> int:
    value = START_VALUE
    for step in range(steps):
        answers: list[int] = []
        while (winner := find_winner(answers)) is None:
            answers.append(take_sample(value, step, len(answers)))
        value = record_choice(winner)
    return value


def main(directory: str, steps: int) -> None:
    config = {
        "name": "bench",
        "system_database_url": f"sqlite:///{directory}/dbos.sqlite",
        "log_level": "ERROR",
        "enable_otlp": False,
        "run_admin_server": False,
    }
    DBOS(config=config)
    DBOS.launch()
    with SetWorkflowID("bench"):
        value = run_chain(steps)
    DBOS.destroy()
    print(json.dumps({"value": value, "samples": MODEL.samples}))


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]))
