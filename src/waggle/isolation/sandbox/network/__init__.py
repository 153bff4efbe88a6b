"""The network allow-list: a program reaches only a proxy, which lets through the allowed hosts.

With services and `network = "any"`, the proxy is open: it lets through every host but this machine.

hosts        parses and matches the entries of an allow-list, as pure functions
denials      names the denied hosts, and the settings that allow them
registries   the package registries that every allow-list includes
upstream     the user's own proxy, through which allowed requests go on
http_clients that proxy and the user's certificates, for waggle's own requests
connector    decides whether a destination is allowed, and connects to it
proxy        the HTTP proxy
server       runs one program's proxy in a thread
proxy_env    the variables that point tools at the proxy
launcher     a script that cuts a program off from everything but the proxy
confinement  which of the launcher's methods works here, and what it enforces
gateway      puts these together for one program
"""
