"""The broker, which runs the `waggle` commands of a sandboxed agent outside its sandbox.

server        listens on the socket of each agent in a race
client        forwards a command line from inside the sandbox
permissions   what an agent in a race may read and write
"""
