#!/bin/sh
# Cargo's runner for the host target. For a test binary, it records each test's result. Anything
# else (cargo run, benchmarks, doc tests, tests without Rust's own harness) runs unchanged.
unset "$EXAM_CARGO" # cargo commands that a test starts are not part of the test run
program=$1
shift
binary_contains() { LC_ALL=C tr '\000' '\n' <"$program" | LC_ALL=C grep -qF "$1"; }
case $program in
    */deps/*) binary_contains RUST_TEST_THREADS ;;
    *) false ;;
esac || exec "$program" "$@"

expects_value=
has_filter=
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
        *) has_filter=1 ;;
    esac
done
lower() { printf %s "$1" | tr '[:upper:]' '[:lower:]'; }
passes=$(lower "$EXAM_PASSES")
canary_module=in${passes#?}
fails=$canary_module::$(lower "$EXAM_FAILS")
# Add the canary tests, if there are any, to any test selection. Nextest starts one process per test.
if [ "$has_filter" ] && [ "$passes" ] && [ -z "$NEXTEST" ]; then
    set -- "$@" "$canary_module::$passes" "$fails"
fi

log=$EXAM_REPORT.$$
if "$program" --help | grep -q -e --logfile; then
    "$program" --logfile "$log" "$@"
    status=$?
else # the harness has no --logfile, so parse its output
    [ -z "$quiet" ] || set -- "$@" --format pretty
    { "$program" "$@"; echo $? >"$log.status"; } | tee "$log.printed"
    read -r status <"$log.status"
    result_pattern='s/^test ([^ ]+)( - should panic)? \.\.\. (ok|FAILED|ignored).*/\3 \1/p'
    sed -nE "/^failures:\$/q; $result_pattern" "$log.printed" >"$log"
fi
crate=${program##*/}
crate=${crate%-*}
if [ "$crate" = "$(printf %s "$CARGO_PKG_NAME" | tr - _)" ]; then
    crate=$CARGO_PKG_NAME
else
    crate=$CARGO_PKG_NAME::$crate
fi
awk -v crate="$crate" -v fails="$fails" '
BEGIN { results["ok"] = "passed"; results["failed"] = results["FAILED"] = "failed"; results["ignored"] = "skipped" }
{
    outcome = $1
    sub(/:$/, "", outcome)  # a colon precedes the reason for ignoring a test
    result = $NF == fails && outcome == "ok" ? "xfailed" : results[outcome]
    if (result) printf "{\"test\": \"%s %s\", \"result\": \"%s\"}\n", crate, $NF, result
    fflush()  # write whole lines: other binaries append to the report too
}' "$log" >>"$EXAM_REPORT"
rm -f "$log" "$log".*
exit "$status"
