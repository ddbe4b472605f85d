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
mkdir "$work"/{logs,failures}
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
        # Without repeats, pytest's short summary names the tests.
        [ -s "$work/failures/$name" ] || grep -aE '^(FAILED|ERROR) ' "$work/logs/$name" >"$work/failures/$name" || true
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

# Prints all times and failed tests, and last pytest's summary of `make test`. Fails if a step has failed.
report() {
    wait_for_all
    if $only_list; then return; fi
    echo "ci: all steps took $((SECONDS / 60)) min $((SECONDS % 60)) s"
    cat "$work/results"
    echo 'ci: tests that have failed, each with its first failure:'
    (cd "$work/failures" && grep -aHs '' -- *) || echo none
    grep -aE '^=+ .+ in [0-9.]+s( \([0-9:]+\))? =+$' "$work/logs/test" | tail -n 1
    [ ! -s "$work/failed" ]
}

# --- Ways to run a command ---------------------------------------------------------------------------------------------

# For suites that send requests, where one stall of the machine fails a test. tests/repeats.py has the rule.
with_repeats() { # COMMAND...
    REPEATS_REPORT=$work/failures/$name "$@"
}

# The same for a command other than pytest: after a failure, it has to pass three times.
repeated_whole() { # COMMAND...
    local outcome='failed, then passed 3 times' code=0
    "$@" 2>&1 | tee "$work/$name.first" && return
    if ! { "$@" && "$@" && "$@"; }; then
        outcome='FAILED, and failed again'
        code=1
    fi
    {
        echo "$*: $outcome"
        tail -n 20 "$work/$name.first" | sed 's/^/    /'
    } >"$work/failures/$name"
    return $code
}

# For work without deadlines, beside a suite that sends requests. The kernel divides CPU time among sessions first, so
# `nice` alone would not do.
when_idle() { # COMMAND...
    # shellcheck disable=SC2016  # the inner shell expands it
    setsid --wait sh -c '{ echo 19 >/proc/self/autogroup; } 2>/dev/null; exec nice -n 19 "$@"' sh "$@"
}

set_up() { # LEVEL...
    local level
    for level; do compose/setup "$level" || return; done
}

# Sets up a clone of the last commit, and compiles its unit tests. Debian's Python fetches the one that we ship.
clone_for_shipped_python() { # FOLDER
    when_idle git clone --quiet . "$1" &&
        PYTHON=/usr/bin/python3 when_idle make -C "$1" unit T='--collect-only -qq'
}

# --- What has changed --------------------------------------------------------------------------------------------------

# In a clone without the history, every path counts as changed.
changed() { # PATH...
    local passed edited
    if passed=$(last_passed) && edited=$(changes_since "$passed" | edited_among "$@") && [ -z "$edited" ]; then
        echo "ci: unchanged since $passed: $*" | tee -a "$work/results"
        return 1
    fi
}

# Adds the tests to pytest's options in `left_out`, unless they or one of the paths have changed.
only_for() { # PATH... -- TEST_FILE...
    local paths=()
    while [ "$1" != -- ]; do paths+=("$1") && shift; done
    shift
    changed "${paths[@]}" "$@" || left_out+=$(printf ' --ignore %s' "$@")
}

# Prints the changes of the working tree and of each commit, the newest first. A commit that only rewrites the syntax of
# all files does not count. A move with an edit appears as a deletion and an addition.
changes_since() { # COMMIT
    local git=(git -c core.quotePath=false) format=(--raw --find-renames=100%)
    "${git[@]}" diff "${format[@]}" HEAD -- &&
        "${git[@]}" log "${format[@]}" -c --topo-order --format= --invert-grep --grep='^Use the syntax of ' "$1..HEAD" --
}

# Prints the files of those changes that lie in the paths. A move is no change, but earlier edits count under the old name.
edited_among() { # PATH...
    awk -F '\t' -v paths="$*" '
        function is_watched(file, path) {
            for (path in watched) if (index(file "/", path "/") == 1) return 1
            return 0
        }
        BEGIN { for (n = split(paths, list, " "); n; n--) watched[list[n]] = 1 }
        /^:(100644 100644|100755 100755|120000 120000) [0-9a-f ]+ R100\t/ { if (is_watched($3)) watched[$2] = 1; next }
        is_watched($2) || is_watched($3) { print $NF }'
}

# Prints the newest commit that is known to have passed: that of .ci/passed, or a release.
# The files in tests/compat/interfaces are named after the commits of the releases.
last_passed() {
    { basename --suffix=.txt tests/compat/interfaces/*.txt; grep -sv '^#' .ci/passed || true; } |
        git rev-list --topo-order --max-count=1 --abbrev-commit --stdin
}
