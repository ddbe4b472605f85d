"""Which of rosterd's own images a host gets, and what they are built from."""

import re
from dataclasses import replace
from pathlib import PurePath

import pytest

from compose import HOME
from rosterd_ctl.cluster import image_sources
from rosterd_ctl.cluster.image_choice import Build, downgrade, offer, stays
from rosterd_ctl.cluster.image_sources import COMMIT_TIME_LABEL, SOURCES_LABEL, VERSION_LABEL, labels_of, of_tree


def package(sources="a", committed_at="200", version="0.9.0"):
    return {SOURCES_LABEL: sources, COMMIT_TIME_LABEL: committed_at, VERSION_LABEL: version}


def built(labels, at, *, rebuild=False):
    return replace(offer(labels, [], rebuild=rebuild), id=f"id-{at}", fingerprint=f"print-{at}", built_at=at)


def test_local_image_is_current_only_with_the_same_sources():
    same, other = built(package(), 1), built(package("b"), 2)
    unlabelled = Build({VERSION_LABEL: "0.9.0"}, "id", "print", 3)
    assert offer(package(), [same, other, unlabelled]) == same
    assert not offer(package(), [other, unlabelled]).id


@pytest.mark.parametrize("was_rebuilt", [False, True])
@pytest.mark.parametrize("own", [[], [built(package(), 1)], [built(package(), 9)], [built(package(), 1, rebuild=True)]])
def test_colleague_with_the_same_package_keeps_the_image(own, was_rebuilt):
    assert stays(built(package(), 5, rebuild=was_rebuilt), offer(package(), own))


def test_rebuild_replaces_the_image_without_a_question():
    running = built(package(), 5, rebuild=True)
    offered = offer(package(), [running], rebuild=True)
    assert not offered.id
    assert not stays(running, offered)
    assert not downgrade(running, offered)


def test_rebuilt_image_reaches_further_hosts_once():
    first, rebuilt = built(package(), 1), built(package(), 2, rebuild=True)
    offered = offer(package(), [first, rebuilt])
    assert not stays(first, offered)
    assert stays(rebuilt, offered)


@pytest.mark.parametrize("rebuild", [False, True])
@pytest.mark.parametrize(
    ("own", "asks"),
    [
        (package("b", "300"), False),
        (package("b", "100", "0.10.0"), False),
        (package("b", "100"), True),
        (package("b", "300", "0.8.1"), True),
        (package("b", "200"), True),
        (package("b", ""), True),
    ],
)
def test_other_sources_need_consent_unless_they_are_later_whenever_they_were_built(own, asks, rebuild):
    running, offered = built(package(), 5), offer(own, [built(own, 9)], rebuild=rebuild)
    assert not stays(running, offered)
    assert bool(downgrade(running, offered)) is asks


@pytest.mark.parametrize("version", ["dev", "0.5.0"])
def test_image_of_an_earlier_release_is_replaced_without_a_question(version):
    running, offered = Build({VERSION_LABEL: version}, "id", "print", 5), offer(package(), [])
    assert not stays(running, offered)
    assert not downgrade(running, offered)


@pytest.mark.parametrize(("built_at", "asks"), [(9, False), (1, True)])
def test_named_image_is_sent_although_it_has_the_labels_of_the_running_one(built_at, asks):
    running, named = built(package(), 5), replace(built(package(), built_at), is_named=True)
    assert not stays(running, named)
    assert bool(downgrade(running, named)) is asks


def test_sources_change_only_with_what_goes_into_an_image(tmp_path):
    sources = of_tree(HOME)
    image_sources.unpack(sources, tmp_path)
    for name in (
        "haproxy/.DS_Store",
        "haproxy/README.md",
        "daemon/rosterd_ctl/jobs.py",
        "compose/containers/images.py",
    ):
        (tmp_path / name).write_text("other")
    assert labels_of(of_tree(tmp_path)) == labels_of(sources)
    for name in ("compose/Dockerfile", "requirements/registrar.lock", "daemon/rosterd/errors.py"):
        assert labels_of(sources | {name: b"other"})[SOURCES_LABEL] != labels_of(sources)[SOURCES_LABEL]


def test_classic_builder_needs_only_the_files_that_the_package_carries():
    """It builds every stage before its target."""
    stages = re.split(r"(?m)^FROM \S+ AS ", (HOME / "compose" / "Dockerfile").read_text())
    last = max(number for number, stage in enumerate(stages) if stage.startswith(("balancer\n", "registrar\n")))
    copies = re.findall(r"(?m)^COPY (?!--from)(?:--\S+ )*(.+) \S+$", "".join(stages[: last + 1]))
    carried = {str(path) for name in of_tree(HOME) for path in (name, *PurePath(name).parents)}
    assert set(" ".join(copies).split()) - carried == {"compose/wheels"}
