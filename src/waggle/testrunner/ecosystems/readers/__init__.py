"""The one reader of each kind of script. All of them are pure.

shell              splits a shell script into simple commands
makefiles          the rules of a makefile, and those that a command can reach
package_scripts    the scripts of a package.json, and those that a command can reach
"""
