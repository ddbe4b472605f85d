"""The findings about the checkout and its builds, which a deploy has before its plan."""

from collections.abc import Iterator

from rosterd_ctl.checks.finding import Finding
from rosterd_ctl.checks.kinds import Check
from rosterd_ctl.project.checkout import NAME_VARIABLE, Checkout
from rosterd_ctl.remote.local_images import BuildFaults
from rosterd_ctl.state.history import History


def of_builds(faults: BuildFaults) -> Iterator[Finding]:
    for service, secret, variable in faults.empty_secrets:
        remedy = f"set {variable}, or name its file with --env-file"
        yield Finding(Check.EMPTY_BUILD_SECRET, service, f"the build secret {secret} is empty", remedy)
    for build, processor in faults.other_processors:
        fact = f"it was built for {processor}, and may not run on {build.platform}"
        remedy = "install `docker buildx`, and do not set DOCKER_BUILDKIT=0"
        yield Finding(Check.WRONG_PLATFORM, build.service, fact, remedy)


def of_commit(checkout: Checkout, history: History) -> Iterator[Finding]:
    """Yield a finding if the checkout is behind the release that runs."""
    if history.live_releases and checkout.lacks(history.live_releases[-1].commit):
        running = history.live_releases[-1]
        fact = (
            f"this checkout lacks the commit {running.commit} of release {running.number}, by {running.person}, "
            "so this deploy may take its changes back"
        )
        yield Finding(Check.OLDER_CHECKOUT, "", fact, "pull or merge that commit")


def of_other_name(project: str, other: str) -> Finding:
    """Return the finding for a project whose storage is named after another project."""
    fact = (
        f"{project} was released with {NAME_VARIABLE}={other}, and keeps the names that follow from that. "
        f"A project {other} has the same volumes, paths and networks"
    )
    remedy = (
        f"To part from these, take {project} down, and deploy it once with {NAME_VARIABLE}={project} in the shell: "
        "its data is not copied"
    )
    return Finding(Check.PROJECT_NAME, "", fact, remedy)
