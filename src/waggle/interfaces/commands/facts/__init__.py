"""Commands for facts.

facts          adds, retracts, reads and searches facts
import_export  reads and writes facts as JSON Lines
"""
