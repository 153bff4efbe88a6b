#!/bin/sh
# Runs one test binary for `go test -exec`, records each test's result, and prints what the binary
# would normally print. It runs in verbose mode, because only then does it name the passing tests.
program=$1
shift
case " $* " in
    *" -test.fuzz="* | *" -test.fuzzworker"* | *" -test.list="*) exec "$program" "$@" ;;
esac
# Add the canary tests, if there are any, to any test selection.
verbose=
count=$#
while [ "$count" -gt 0 ]; do
    argument=$1
    shift
    count=$((count - 1))
    case $argument in
        -test.run=*) [ -z "$EXAM_PASSES" ] || argument="$argument|^Test($EXAM_PASSES|$EXAM_FAILS)\$" ;;
        -test.v=true | -test.v=test2json) verbose=1 ;;
    esac
    set -- "$@" "$argument"
done

# The failing canary first reports a nested failing test, and passes if that test failed.
# shellcheck disable=SC2016
report_filter='
function quote(text) {
    gsub(/\\/, "\\\\", text)
    gsub(/"/, "\\\"", text)
    return "\"" text "\""
}
function record(name, result) {
    printf "{\"test\": %s, \"file\": %s, \"result\": \"%s\"}\n", quote(name), \
        quote(ENVIRON["PWD"]), result >> ENVIRON["EXAM_REPORT"]
    fflush(ENVIRON["EXAM_REPORT"])  # write whole lines: other packages run concurrently
}
function finish_test(name, outcome) {
    delete running[name]
    if (name != fails) record(name, results[outcome])
    else if (outcome == "FAIL") failed = 1
    else if (outcome == "PASS") {
        record(name, failed ? "xfailed" : "xpassed")
        failed = 0
    }
}
BEGIN {
    results["PASS"] = "passed"; results["FAIL"] = "failed"; results["SKIP"] = "skipped"
    passes = "Test" ENVIRON["EXAM_PASSES"]; fails = "Test" ENVIRON["EXAM_FAILS"]
}
{ bare = $0; sub(/^\026/, "", bare) }
bare ~ /^=== (RUN|PAUSE|CONT|NAME|ATTR|ARTIFACTS) +[^ ]/ {
    split(bare, fields, / +/)
    test = fields[3]
    if (fields[2] == "RUN") running[test] = 1
    logs = 0
    if (verbose && test != passes && test != fails) print
    next
}
match(bare, /--- (PASS|FAIL|SKIP): [^ ]+ \([0-9.]+s\)$/) {
    before = substr(bare, 1, RSTART - 1)
    split(substr(bare, RSTART), fields, " ")
    outcome = substr(fields[2], 1, 4)
    name = fields[3]
    logs = 0
    finish_test(name, outcome)
    if (name == passes || name == fails) next
    if (verbose) { print; next }
    if (before !~ /^ *$/) { printf "%s", before; before = "" }  # output of the test itself
    if (outcome == "FAIL") {
        print before substr(bare, RSTART)
        count = split(buffered[name], lines, "\n")
        for (n = 1; n < count; n++) print before lines[n]
    }
    delete buffered[name]
    next
}
!verbose && (/^    [^ ].*\.go:[0-9]+: / || (logs && /^        /)) {  # shown only if the test fails
    buffered[test] = buffered[test] $0 "\n"
    logs = 1
    next
}
{ logs = 0; print; fflush() }
END { for (name in running) record(name, "failed") }  # the binary exited during these tests
'
run_binary() {
    # A process that was forked while go wrote the binary may briefly hold it open, which causes
    # "text file busy". Retry, as go itself does.
    for _ in 1 2 3 4 5 6 7 8 9 10; do
        EXAM_GO=1 "$program" -test.v=true "$@" 2>&1 3>&- 4>&-
        exit_code=$?
        [ "$exit_code" -eq 126 ] || break
        sleep 0.1
    done
    return "$exit_code"
}
{
    status=$({
        { run_binary "$@"; echo $? >&3; } |
            awk -v verbose="$verbose" "$report_filter" >&4
    } 3>&1)
} 4>&1
exit "$status"
