"""What `rosterd check` warns of in a custom template that is valid, but does not do what its operator expects. Pure.

`kinds` is the table of all that the command finds. The review reads the configuration with sample servers. `finding`
and `servers` have what the rules share, and each other module has one subject.
"""
