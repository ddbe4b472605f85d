# shellcheck shell=bash
# The words that .ci/run is written in.

case "$*" in
    '') only_list=false ;;
    --list) only_list=true ;;
    *) echo 'usage: .ci/run [--list]' >&2; exit 2 ;;
esac

exec </dev/null
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir "$work/logs"
touch "$work"/{results,failed,beside}
export CI=true PY_COLORS=0 PYTEST_ADDOPTS=--durations=15 DOCKER_CONFIG=$work/docker

# --- Steps -------------------------------------------------------------------------------------------------------------

# The CPU time is that of the command and of the processes that it waited for, which leaves out containers.
# The machine's has them, and also the steps that ran beside this one.
step() { # NAME COMMAND...
    local name=$1 result=passed busy_before TIMEFORMAT='%0R s wall, CPU %0U s user + %0S s system'
    shift
    echo "ci: $name: $*"
    if $only_list; then return; fi
    busy_before=$(busy_seconds)
    if ! (time "$@" 2>&1) 2>"$work/$name.time" | tee "$work/logs/$name"; then
        result=FAILED
        echo "$name" >>"$work/failed"
    fi
    printf 'ci: %-10s %s: %s, whole machine %d s\n' "$name" "$result" "$(<"$work/$name.time")" \
        $(($(busy_seconds) - busy_before)) | tee -a "$work/results"
}

busy_seconds() {
    awk -v hertz="$(getconf CLK_TCK)" '$1 == "cpu" { printf "%d", ($2 + $3 + $4 + $7 + $8) / hertz }' /proc/stat
}

# Runs steps in the background. `wait_for_all` prints their output.
beside() { # COMMAND...
    "$@" >"$(mktemp "$work/beside.XXXXXX")" 2>&1 &
}

wait_for_all() {
    wait
    cat "$work"/beside*
    rm -f "$work"/beside.*
}

# Prints all times and reruns, and last pytest's summary of `make test`. Fails if a step has failed.
report() {
    wait_for_all
    if $only_list; then return; fi
    echo "ci: all steps took $((SECONDS / 60)) min $((SECONDS % 60)) s"
    cat "$work/results"
    echo 'ci: reruns, each of which is a test to mend:'
    (cd "$work/logs" && grep -aHE '^RERUN |repeated, since at first' -- *) || echo none
    grep -aE '^=+ .+ in [0-9.]+s( \([0-9:]+\))? =+$' "$work/logs/test" | tail -n 1
    [ ! -s "$work/failed" ]
}

# --- Ways to run a command ---------------------------------------------------------------------------------------------

# For suites that send requests, where one stall of the machine fails a test.
with_rerun() { # COMMAND...
    PYTEST_ADDOPTS="$PYTEST_ADDOPTS --reruns 1 --rerun-show-tracebacks -raR" "$@"
}

# The same for a command other than pytest.
repeated_once() { # COMMAND...
    "$@" && return
    echo "RERUN $*"
    "$@"
}

# For work without deadlines, beside a suite that sends requests. The kernel divides CPU time among sessions first, so
# `nice` alone would not do.
when_idle() { # COMMAND...
    # shellcheck disable=SC2016  # the inner shell expands it
    setsid --wait sh -c '{ echo 19 >/proc/self/autogroup; } 2>/dev/null; exec nice -n 19 "$@"' sh "$@"
}

# As the plugin `docker compose`, for this run alone. It has to follow `compose/setup e2e`, which installs Debian's
# Compose only where there is no other.
install_newest_compose() {
    micromamba create --yes --quiet --prefix "$DOCKER_CONFIG/conda" --channel conda-forge docker-compose &&
        mkdir "$DOCKER_CONFIG/cli-plugins" &&
        ln -s "$DOCKER_CONFIG/conda/bin/docker-compose" "$DOCKER_CONFIG/cli-plugins/" &&
        docker compose version
}

# --- What has changed --------------------------------------------------------------------------------------------------

# In a clone without the releases' history, every path counts as changed.
changed() { # PATH...
    local release
    if release=$(last_release) && git diff --quiet "$release" -- "$@"; then
        echo "ci: unchanged since $release: $*" | tee -a "$work/results"
        return 1
    fi
}

# The files in that folder are named after the commits of the releases.
last_release() {
    basename --suffix=.txt tests/compat/interfaces/*.txt | git rev-list --topo-order --max-count=1 --abbrev-commit --stdin
}
