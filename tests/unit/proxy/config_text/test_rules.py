"""Which edits count as one of a rule, with the ACLs that it names."""

import re

import pytest

from rosterd.proxy.config_text.rules import is_any_edited, rules_with

WRITES = re.compile(r"add-acl|inc_gpc0")
TRAP = "    http-request add-acl(bans) %[src] if trap !office !{ path other } || nested\n"
TEXT = f"""\
defaults base
    acl office src 10.0.0.0/8
    acl count src_inc_gpc0 gt 0
defaults unused
    acl office src 10.9.0.0/16
frontend www from base
    acl trap path /trap
    acl other path /other
    acl inner path /inner
    acl nested acl(!inner)
{TRAP}\
    acl trap path /late
frontend api from base
    acl trap path /api
    http-request deny if count
"""


@pytest.mark.parametrize(
    ("old", "new", "is_edited"),
    [
        ("%[src] if", "%[src] unless", True),
        (TRAP, "", True),
        ("/trap", "/pit", True),
        ("/late", "/later", True),
        ("/inner", "/deeper", True),
        ("10.0.0.0/8", "10.0.0.0/9", True),
        ("    acl other", "    acl trap path /more\n    acl other", True),
        ("gt 0", "gt 1", True),
        ("deny if count", "deny if count trap", True),
        ("10.9.0.0/16", "10.8.0.0/16", False),
        ("/other", "/else", False),
        ("/api", "/v2", False),
        ("path /trap", 'path   "/trap"  # a comment', False),
        ("frontend www", "frontend site", False),
        (TRAP, f"{TRAP}    http-request add-acl(bans) %[src] if other\n", False),
    ],
)
def test_edit_of_a_rule_or_of_an_acl_that_it_names(old, new, is_edited):
    assert TEXT.count(old) == 1
    assert is_any_edited(rules_with(TEXT, WRITES), rules_with(TEXT.replace(old, new), WRITES)) is is_edited


def test_rule_is_found_by_an_acl_of_its_defaults():
    assert [(rule.line.section.name, rule.line.number) for rule in rules_with(TEXT, WRITES)] == [
        ("www", 11),
        ("api", 15),
    ]


def test_one_of_two_equal_rules_is_missed():
    assert is_any_edited(rules_with(TEXT.replace(TRAP, TRAP * 2), WRITES), rules_with(TEXT, WRITES))
