"""Fill the store in the current directory with open tasks: `python backlog.py COUNT`.

It runs with the Python of the version that is measured, and uses only the public interface.
"""

import sys

import waggle

CHAIN_LENGTH = 4

if __name__ == "__main__":
    with waggle.open() as space:
        previous: list[str] = []
        for number in range(int(sys.argv[1])):
            depends = previous if number % CHAIN_LENGTH else []
            previous = [space.task.add(f"Task {number}", depends=depends).task.id]
