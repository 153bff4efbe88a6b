"""Commands for facts.

facts          adds, retracts and reads facts
search         searches facts and shared files
import_export  reads and writes facts as JSON Lines
"""
