"""The clients' logins, and how parallel runs share them.

credentials    gives runs their logins and keeps those valid
keychain       reads a login from the macOS Keychain
login_files    the content of login files
login_refresh  has a client refresh the user's own login
"""
