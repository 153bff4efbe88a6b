"""Operations: each declared once, and served by every face.

operation    what an operation is
call         one call: who, where, on which space
catalogue    where each operation is
agent_names  refuses an agent's name that could mean several candidates
refreshing   a new snapshot of the queue after a decision
verdict_text verdicts and questions as lines of text
boxes        the box that commands run programs in

Each folder has the operations of one subject:

task, fact, member    what is noted here: what is to do, what is known, who takes part
choice                results, what others say of them, and which one leads
branch                results on top of one another, and how they get onto your branch
race, work            agents at one task, and at all tasks
files                 files that several devices share
pages                 QUEUE.md, FACTS.md and MEMBERS.md
overview              what is going on
device                this device: its store, what it syncs with, what is wrong
log, once             the log itself; commands that run at most once
"""
