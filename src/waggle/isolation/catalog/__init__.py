"""Declarations of other people's software, as data that every layer may read.

forges  the kinds of forge, and the driver for each
tools   package managers, version managers and task runners: their caches, settings and registries
"""
