"""What waggle knows about package managers. Except in `compiled`, file contents are arguments.

compiled     which compiled dependencies another test run can reuse
formats      the packages that manifests and lock files list
installers   commands that only install packages, and each ecosystem's locked install
mirrors      the registries and mirrors that a project's files name
scripts      the shell commands behind `make TARGET` and `npm run SCRIPT`
versions     whether an installed version is within changed bounds
"""
