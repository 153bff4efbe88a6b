"""Baseline methods: crowd-kit's Dawid-Skene, and weights fitted to the known answers.

Only the ranking benchmark needs these two packages, so it has its own environment. See Dawid and
Skene, "Maximum likelihood estimation of observer error-rates using the EM algorithm", Applied
Statistics 28, 1979.
"""

from __future__ import annotations

from collections.abc import Callable

import pandas as pd
from crowdkit.aggregation import DawidSkene
from sklearn.linear_model import LogisticRegression

from bench.ranking.replay import Poll, Scores, group_sources_by_answer, score_by_plurality


def dawid_skene(poll: Poll, truths: int) -> Callable[[str], Scores]:
    """Estimate each source's confusion matrix from all answers and the known correct ones."""
    tasks = {task: number for number, task in enumerate([*poll.past, *poll.asked])}
    labels = sorted({answer for item in poll.answers.values() for answer in item.values()})
    codes = {answer: number for number, answer in enumerate(labels)}  # integers are twice as fast
    rows = [
        (tasks[task], source, codes[answer])
        for source, item in enumerate(poll.answers.values())
        for task, answer in item.items()
        if task in tasks and answer
    ]
    table = pd.DataFrame(rows, columns=["task", "worker", "label"])
    seen_labels = set(table["label"])
    known = {
        tasks[item]: codes.get(poll.right[item]) for item in poll.past[len(poll.past) - truths :]
    }
    true_labels = pd.Series({task: right for task, right in known.items() if right in seen_labels})
    predicted = (
        DawidSkene().fit(table, true_labels=true_labels if len(true_labels) else None).labels_
    )
    return lambda task: {labels[predicted[tasks[task]]]: 1.0} if tasks[task] in predicted else {}


def fit_logistic_weights(poll: Poll, truths: int) -> Callable[[str], Scores]:
    """Fit a weight for each source to the known answers by logistic regression."""
    rows, right = [], []
    for task in poll.past[len(poll.past) - truths :]:
        for answer, voters in group_sources_by_answer(poll, task).items():
            rows.append([number in voters for number in range(len(poll.answers))])
            right.append(answer == poll.right[task])
    if len(set(right)) < 2:
        return score_by_plurality(poll, truths)
    (weights,) = LogisticRegression().fit(rows, right).coef_
    return lambda task: {
        answer: sum(weights[number] for number in voters)
        for answer, voters in group_sources_by_answer(poll, task).items()
    }
