"""Detection of secrets before they are written to a log.

scanner        the entry point, and the token formats of well-known services
assignments    values assigned to names such as `password`
local_values   the secrets in the environment and credential files of this device
markers        tells the placeholders of a sandbox from secrets
line_redaction removes the lines of a text in which the scanner finds one
"""
