"""Workers that live for a month, and the promises that only so much time can break.

programs     a client that charges money, the goals' tests, and the effects that send and deploy
budget_days  whether the bills of devices in different time zones fit one budget a day
promises     what the outside world has seen, and the promises that follow from it
world        the workers, and how the days pass for them
events       what people do, and what goes wrong
history      generating and running the operations of a month
"""
