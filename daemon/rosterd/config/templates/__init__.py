"""The template: its language, its variables and rules, and what can be told of it without a render."""
