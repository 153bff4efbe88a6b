"""Prepare the dependencies and services that a commit needs.

environments         caches one environment for each set of dependencies
setup_plans          decides which setup command a commit needs
setup_inputs         finds the files that a setup command depends on
setup_reads          runs a setup command, and observes which files it reads
setup_hosts          the hosts that the user's own setup uses, which a candidate's may reach too
project_mirrors      the package mirrors that the user's own commit names
shared_checkout      keeps the checkout that test runs are layered over
application          runs a candidate's application for `waggle try`
service_failures     tells a failing service from a tree that breaks it
"""
