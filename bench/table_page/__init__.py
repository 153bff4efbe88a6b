"""What the page of a large table costs the server, beside that of a small one."""
