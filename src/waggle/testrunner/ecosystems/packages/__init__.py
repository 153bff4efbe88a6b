"""What waggle knows about package managers. Pure: file contents are arguments.

formats      the packages that manifests and lock files list
installers   commands that only install packages, and each ecosystem's locked install
scripts      the shell commands behind `make TARGET` and `npm run SCRIPT`
"""
