"""The order of a project's builds."""

import pytest

from rosterd_ctl.project.builds import SCALED_TO_ZERO, Build, Builds, images_in


@pytest.mark.parametrize(
    ("dockerfile", "images"),
    [
        ("from --platform=$BUILDPLATFORM \\\n# FROM no\n  docker.io/library/base:latest as one", {"base"}),
        ("FROM python AS base\nFROM base\nCOPY --from=base / /", {"python"}),
        ("FROM base AS base", {"base"}),
        ('ARG TAG=1\nARG NAME="base"\nFROM $NAME:${TAG}\nFROM ${OTHER:-lib}', {"base:2", "lib"}),
        ("COPY --link --from=a / /\nRUN --mount=type=bind,from=b,target=/b true", {"a", "b"}),
    ],
)
def test_images_of_a_dockerfile(dockerfile, images):
    assert images_in(dockerfile, {"TAG": "2"}) == images


@pytest.mark.parametrize(
    ("line", "options", "is_needed"),
    [
        ("RUN make --no-print-directory nothing && echo $((1 << 2))", {}, False),
        ("COPY --from=base --chown=app a b", {}, False),
        ("RUN \\\n  --mount=type=cache,target=/root/.cache make", {}, True),
        ("COPY --from=base --chmod=755 a b", {}, True),
        ("RUN <<END", {}, True),
        ("FROM --platform=$BUILDPLATFORM golang", {}, True),
        ("RUN true", {"secrets": [{"source": "token"}]}, True),
    ],
)
def test_only_some_builds_need_buildkit(tmp_path, line, options, is_needed):
    (tmp_path / "Dockerfile").write_text(f"FROM debian\n{line}\n")
    assert Build("app", "tag", "linux/amd64", {"context": str(tmp_path), **options}).needs_buildkit == is_needed


def built_on(image, **options):
    return {"build": {"dockerfile_inline": f"FROM {image}", **options}}


@pytest.mark.parametrize(
    ("services", "rounds"),
    [
        ({"web": built_on("python"), "worker": built_on("python"), "db": {"image": "postgres"}}, [["web"]]),
        ({"app": built_on("shop-lib"), "lib": built_on("shop-base")}, [["base"], ["lib"], ["app"]]),
        ({"app": built_on("x", additional_contexts={"x": "service:base"})}, [["base"], ["app"]]),
        ({"app": built_on("x", additional_contexts={"x": "docker-image://shop-base"})}, [["base"], ["app"]]),
        ({"app": {"image": "shop-base"}}, [["base"]]),
        ({"app": built_on("nginx") | {"image": "nginx"}}, [["app"]]),
        ({"a": built_on("shop-b"), "b": built_on("shop-a")}, [["b"], ["a"]]),
    ],
)
def test_each_needed_image_is_built_once_and_after_its_base(services, rounds):
    config = {"name": "shop", "services": services, SCALED_TO_ZERO: {"base": built_on("debian")}}
    assert [[build.service for build in due] for due in Builds(config, "linux/amd64").rounds] == rounds
