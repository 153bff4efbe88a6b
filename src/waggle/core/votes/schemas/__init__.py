"""JSON Schema, for `answer_schemas`. Only `limits` is not pure: it can start a process.

tree        the keywords, the subschemas and the references of a schema
dialects    the wrappers of chat APIs and the keywords of OpenAPI, as standard JSON Schema
mistakes    what a valid schema seems to demand, but a validator would ignore
sets        the arrays whose order does not count
formats     the values of `format`, and their checks
validation  applying a schema with jsonschema-rs
limits      the same, within limits on time and memory
"""
