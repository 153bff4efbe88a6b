"""The user's configuration of a client, and how it reaches that client's sandbox.

homes       where variables move the clients' settings and logins
references  the files and variables that settings, instructions and scripts refer to
client_variables  the variables that a project cannot set for a client
cloud       the credentials of AWS, Google Cloud and Azure
project_files  a client's settings files in the user's checkout
discovery   collects what one client needs, and what it does not get
model_hosts the hosts of a client's model and MCP servers, for the network allow-list
installer   puts that into a run
"""
