"""Parts of a configuration text: the frame, the options of servers, and the servers that only the template defines."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rosterd.model import FrameLine, LineChange
from rosterd.proxy.config_text.add_server import addition
from rosterd.proxy.config_text.parser import frame_changes, frame_digest, read_contents

MEMBERS = {"nodes": frozenset({"a", "b"})}
TEXT = "global\n    maxconn 9\nbackend nodes\n    # two\n    server a 10.0.0.1:80 id 1 weight 3 check\n"


class TestFrame:
    """The digest of two frames is equal if they differ only in what can be changed at run time."""

    @pytest.mark.parametrize(
        ("old", "new", "differs"),
        [
            pytest.param("# two", "# three and\n\n", False, id="a comment"),
            pytest.param("maxconn 9", "maxconn   9 # why", False, id="blanks"),
            pytest.param("10.0.0.1:80 id 1 weight 3", "10.0.0.2:81 id 2 weight 4", False, id="sent at run time"),
            pytest.param("check\n", "check\n    server b 10.0.0.2:80\n", False, id="a member's server"),
            pytest.param("    server a 10.0.0.1:80 id 1 weight 3 check\n", "", False, id="no server"),
            pytest.param("check\n", "check\n    server sorry 10.0.0.2:80\n", True, id="a server of the template's own"),
            pytest.param("maxconn 9", "maxconn 8", True, id="another line"),
            pytest.param("maxconn 9", "", True, id="a line less"),
            pytest.param("# two", "use-server a if { src 10.0.0.1 }", True, id="a line by member"),
            pytest.param("# two", "http-request deny if { hdr(x) '#1' }", True, id="a sharp in quotes"),
        ],
    )
    def test_digest_differs_only_if_a_line_of_the_frame_differs(self, old: str, new: str, differs: bool) -> None:  # noqa: FBT001  a table's column
        """`frame_changes` names lines exactly when the digests differ."""
        one, other = (read_contents(text, MEMBERS) for text in (TEXT, TEXT.replace(old, new)))
        assert (frame_digest(one) != frame_digest(other)) is differs
        assert bool(frame_changes(one, other)) is differs

    def test_text_after_a_quoted_or_escaped_hash_sign_belongs_to_the_line(self) -> None:
        """A hash sign in quotes or after a backslash does not start a comment."""
        for line in ('http-request set-header x "#%d"', "http-request set-header x '#%d'", "acl x str \\#%d"):
            one, other = (read_contents(f"global\n{line % number}\n", {}) for number in (1, 2))
            assert one.frame != other.frame

    def test_server_lines_outside_services_belong_to_the_frame(self) -> None:
        """In `peers`, in `ring` and in a backend that is not a service, a server line is an ordinary line."""
        text = "peers p\n server a 10.0.0.1:80\nring r\n server a 10.0.0.1:80\nbackend other\n server a 10.0.0.1:80\n"
        found = read_contents(text, MEMBERS)
        assert [each.line for each in found.frame].count("server a 10.0.0.1:80") == 3
        assert (found.options, found.template_servers) == ({}, {})

    def test_peers_section_named_like_a_service_has_no_servers_of_the_service(self) -> None:
        """Sections of different kinds may have the same name."""
        (service,) = MEMBERS
        found = read_contents(
            f"peers {service}\n server a 10.0.0.1:80\nring {service}\n server b 10.0.0.1:80\n", MEMBERS
        )
        assert (found.options, found.template_servers) == ({}, {})

    def test_description_with_the_digest_is_not_a_line_of_the_frame(self) -> None:
        """The digest differs with each structure. Any other description is an ordinary line."""
        one = read_contents("global\n description rosterd:1\n", {})
        assert (one.structure, one.frame) == ("1", (FrameLine("global", "global"),))
        other = read_contents("global\n description mine\nbackend x\n description rosterd:1\n", {})
        assert (other.structure, len(other.frame)) == ("", 4)
        assert len(read_contents("global\n description\n", {}).frame) == 2

    def test_changed_lines_are_named_with_their_section(self) -> None:
        """Removed lines come first. Of two equal lines only the removed one is named."""
        one = read_contents("frontend f\n bind :80\n bind :81\n bind :81\n", {})
        other = read_contents("frontend f\n bind :80\n bind :81\n bind :82\n", {})
        assert frame_changes(one, other) == (
            LineChange(False, "frontend f", "bind :81"),
            LineChange(True, "frontend f", "bind :82"),
        )

    def test_line_that_stood_three_times_and_now_once_is_removed_twice(self) -> None:
        """The line contains a byte that is not valid UTF-8."""
        one, other = (read_contents("frontend f\n" + " x \udcff\n" * times, {}) for times in (3, 1))
        assert frame_changes(one, other) == (LineChange(False, "frontend f", "x \udcff"),) * 2
        assert frame_digest(one) != frame_digest(other)

    def test_moved_lines_are_changes(self) -> None:
        """The order of rules matters. The lines around the moved lines are not named."""
        one, other = (read_contents(f"frontend f\n {a}\n {b}\n z\n", {}) for a, b in (("x", "y"), ("y", "x")))
        assert frame_changes(one, other) == (
            LineChange(False, "frontend f", "x"),
            LineChange(False, "frontend f", "y"),
            LineChange(True, "frontend f", "y"),
            LineChange(True, "frontend f", "x"),
        )


class TestOptions:
    """Options of a member's server line, without those that are compared separately."""

    def test_options_include_the_defaults_in_force_at_the_server_line(self) -> None:
        """The defaults come from the section and from its `defaults` section.

        A `default-server` below the line does not apply.
        """
        text = (
            "defaults one\n default-server inter 1s\ndefaults\n default-server weight 5 check\n"
            "backend nodes from one\n default-server rise 2\n"
            " server a 10.0.0.1:80 id 5 weight 9 disabled backup\n default-server fall 3\n server b 10.0.0.2:80\n"
        )
        found = read_contents(text, MEMBERS).options
        assert found["nodes", "a"] == ("inter", "1s", "rise", "2", "backup")
        assert found["nodes", "b"] == ("inter", "1s", "rise", "2", "fall", "3")

    def test_quoted_words_are_kept_whole(self) -> None:
        """Blanks inside the quotes are kept, and the `weight` after them is still removed."""
        line = 'server a 10.0.0.1:80 sni "str(a  b)" weight 3 check # it\'s ours'
        assert read_contents(f"backend nodes\n {line}\n", MEMBERS).options["nodes", "a"] == (
            "sni",
            '"str(a  b)"',
            "check",
        )


class TestTemplateServers:
    """Servers in a service's section that belong to no member."""

    def test_servers_of_the_template_have_the_ids_of_their_lines(self) -> None:
        """The id is None where HAProxy numbers the server itself."""
        own = "server sorry 10.0.0.9:80 backup id 7", "server far b.example:80 weight 9"
        text = "\n ".join(("listen nodes", *own, "server a 10.0.0.1:80", ""))
        assert read_contents(text, MEMBERS).template_servers == {("nodes", "sorry"): 7, ("nodes", "far"): None}

    @pytest.mark.parametrize("number", ["\u0663", "x", "12345678901"])
    def test_invalid_server_id_is_read_as_none(self, number: str) -> None:
        """HAProxy refuses such an id or reads it as another number."""
        text = f"listen nodes\n server sorry 10.0.0.9:80 id {number}\n"
        assert read_contents(text, MEMBERS).template_servers == {("nodes", "sorry"): None}

    @pytest.mark.parametrize(
        ("numbers", "names"), [("3", ["x1", "x2", "x3"]), ("4-5", ["x4", "x5"]), ("5-4", []), ("x", [])]
    )
    def test_server_template_line_adds_each_server_of_its_range(self, numbers: str, names: list[str]) -> None:
        """The names get the numbers of the range."""
        found = read_contents(f"backend nodes\n server-template x {numbers} b.example:80 check\n", MEMBERS)
        assert [name for _, name in found.template_servers] == names


WORDS = ("backend", "defaults", "listen", "server", "server-template", "default-server", "nodes", "a", "from", "#", '"')
WORDS += (".if", ".endif", "\n", "balance", "cookie", "option", "httpchk", "http-check", "send")


@given(st.lists(st.sampled_from(WORDS)), st.text())
def test_any_text_can_be_read(words: list[str], text: str) -> None:
    """A template may produce any text. A text has no changes against itself."""
    for source in (text, "\n".join(words), " ".join(words)):
        found = read_contents(source, MEMBERS)
        assert frame_changes(found, read_contents(source, MEMBERS)) == ()
        frame_digest(found)
        addition(found, "nodes", "a", "2.6")
