"""Fill the store in the current directory with finished questions: `python aging.py COUNT`."""

import sys

import waggle

if __name__ == "__main__":
    with waggle.open() as space:
        for number in range(int(sys.argv[1])):
            task = space.task.add(f"Is there any news on day {number}?", answer=True)
            answer = space.publish(task, text=f"Nothing on day {number}.", by="ann")
            space.task.done(task, result=answer, by="ann")
