"""Services, such as a database, of which every sandboxed program gets its own instances.

checks         what can be known about the services before anything starts
run            one program's services: prepares them outside the sandbox, and cleans up
supervisor     a script that starts them in the sandbox, then `init`, then the program
presets        PostgreSQL and Redis
unprivileged   a script that starts a server which refuses to run as root
host           consent for services outside the sandbox, and starting them
keeper         a script that stops such a service even if waggle is killed
compose_rules  refuses a compose file that could reach the developer's data
redis_relay    lets Redis accept any password
"""
