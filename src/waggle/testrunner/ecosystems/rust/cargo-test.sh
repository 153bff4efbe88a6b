#!/bin/sh
# Cargo's runner for the host target. For a test binary, it records each test's result. Anything
# else (cargo run, benchmarks, doc tests, tests without Rust's own harness) runs unchanged.
unset "$EXAM_CARGO" # cargo commands that a test starts are not part of the test run
program=$1
shift
[ -z "$EXAM_CARGO_STARTED" ] || echo "$program" >>"$EXAM_CARGO_STARTED" # cargo.sh counts them
binary_contains() { LC_ALL=C tr '\000' '\n' <"$program" | LC_ALL=C grep -qF "$1"; }
case $program in
    */build/*/*/out/* | */deps/*) binary_contains RUST_TEST_THREADS ;; # Cargo's new and old layout
    *) false ;;
esac || exec "$program" "$@"

expects_value=
filter=
quiet=
for argument; do
    if [ "$expects_value" ]; then
        expects_value=
        continue
    fi
    case $argument in
        --bench | --list | --logfile*) exec "$program" "$@" ;;
        -q | --quiet) quiet=1 ;;
        --test-threads | --skip | --format | --color | --shuffle-seed | -Z) expects_value=1 ;;
        -*) ;;
        *) filter=$argument ;;
    esac
done
lower() { printf %s "$1" | tr '[:upper:]' '[:lower:]'; }
passes=$(lower "$EXAM_PASSES")
canary_module=in${passes#?}
fails=$canary_module::$(lower "$EXAM_FAILS")
crate=${program##*/}
crate=${crate%-*}
if [ "$crate" = "$(printf %s "$CARGO_PKG_NAME" | tr - _)" ]; then
    crate=$CARGO_PKG_NAME
else
    crate=$CARGO_PKG_NAME::$crate
fi

# Print a filter for each selected test of this binary. `::all` stands for all of them.
# shellcheck disable=SC2016
list_filters='
$0 == crate "::" || $0 == substr(crate " ", 1, length($0)) { print "::all"; next }
index($0, crate " ") == 1 && !/[.\/]$| > $/ { sub(/::$/, ""); print substr($0, length(crate) + 2) }
'
if [ "$EXAM_ONLY" ]; then
    filters=$(awk -v crate="$crate" "$list_filters" "$EXAM_ONLY")
    [ "$filters" ] || exit 0
    case $filters in
        *::all*) ;;
        *)
            if [ "$NEXTEST" ]; then # it starts one process for each test
                echo "$filter" | grep -qF -e "$filters" -e "$canary_module::"
                [ $? != 1 ] || exit 0
            elif [ -z "$filter" ]; then
                set -f
                # shellcheck disable=SC2086
                set -- "$@" $filters
                set +f
                filter=$filters
            fi
            ;;
    esac
fi
# Add the canary tests, if there are any, to any test selection.
if [ "$filter" ] && [ "$passes" ] && [ -z "$NEXTEST" ]; then
    set -- "$@" "$canary_module::$passes" "$fails"
fi

# The output goes through a file, because a process that a test leaves behind would hold a pipe open.
log=${EXAM_REPORT%/*}/cargo.$$
trap 'cat "$log.printed"; rm -f "$log" "$log.printed"' EXIT
trap 'exit 143' TERM
: >"$log"
echo "begin the test binary of $crate" >>"$EXAM_REPORT.marks"
if "$program" --help | grep -q -e --logfile; then
    "$program" --logfile "$log" "$@" >"$log.printed" 2>&1
    status=$?
else # the harness has no --logfile, so parse its output
    [ -z "$quiet" ] || set -- "$@" --format pretty
    "$program" "$@" >"$log.printed" 2>&1
    status=$?
    result_pattern='s/^test ([^ ]+)( - should panic)? \.\.\. (ok|FAILED|ignored).*/\3 \1/p'
    sed -nE "/^failures:\$/q; $result_pattern" "$log.printed" >"$log"
fi
awk -v crate="$crate" -v fails="$fails" -v status="$status" '
function record(name, result, why, unloaded) {
    printf "{\"test\": \"%s\", \"result\": \"%s\", \"why\": \"%s\", \"unloaded\": \"%s\"}\n", \
        name, result, why, unloaded
    fflush()  # write whole lines: other binaries append to the report too
}
/^running [0-9]+ tests?$/ { is_running = 1 }
/^test result: / { is_running = 0 }
BEGIN { results["ok"] = "passed"; results["failed"] = results["FAILED"] = "failed"; results["ignored"] = "skipped" }
FILENAME ~ /printed$/ {  # keep the end of what each test printed; uncaptured output has no name
    if (/^---- .* stdout ----$/) test = $2
    else if (/^(failures|stack backtrace):$/) test = "-"
    else if (!/^(note: run with|running [0-9]|test |warning: `--logfile|$)/) {
        gsub(/["\\]/, "\047")
        gsub(/[^!-~]+/, " ")
        line = said[test] (said[test] == "" ? "" : " ") $0
        said[test] = substr(line, length(line) < 300 ? 1 : length(line) - 299)
    }
    next
}
{
    outcome = $1
    sub(/:$/, "", outcome)  # a colon precedes the reason for ignoring a test
    result = $NF == fails && outcome == "ok" ? "xfailed" : results[outcome]
    if (result == "failed") has_failure = 1
    if (result == "skipped" && NF > 2) {
        reason = $0
        sub(/^[^ ]+ /, "", reason); sub(/ [^ ]+$/, "", reason)
        gsub(/["\\]/, "\047", reason); gsub(/[^!-~]+/, " ", reason)
        record(crate " " $NF, result, reason)
    }
    else if (result) record(crate " " $NF, result, result != "failed" ? "" : $NF in said ? said[$NF] : said[""])
}
END {
    if (status && !has_failure) record(crate, "failed", said[""], "the test binary failed with status " status)
    if (!is_running) print "end the test binary of " crate >> (ENVIRON["EXAM_REPORT"] ".marks")
}
' "$log.printed" "$log" >>"$EXAM_REPORT"
exit "$status"
