#!/bin/sh
# Runs one test binary for `go test -exec`, records each test's result, and prints what the binary
# would normally print. It runs in verbose mode, because only then does it name the passing tests.
program=$1
shift
case " $* " in
    *" -test.fuzz="* | *" -test.fuzzworker"* | *" -test.list="*) exec "$program" "$@" ;;
esac
# Print a pattern for this package's selected tests, or nothing if it has none. Subtests run with
# their parents. The pattern is one argument, whose size the kernel limits.
# shellcheck disable=SC2016
build_pattern='
BEGIN {
    package = substr(ENVIRON["PWD"], length(ENVIRON["EXAM_ROOT"]) + 2)
    package = (package == "" ? "." : package) "::"
}
$0 == substr(package, 1, length($0)) { all = 1; next }
index($0, package) == 1 {
    name = substr($0, length(package) + 1)
    if (sub(/[:.\/ ].*/, "", name)) name = name "$"
    if (!seen[name]++) pattern = pattern "|^" name
}
END { print (all || length(pattern) > 100000 ? "." : substr(pattern, 2)) }
'
if [ "$EXAM_ONLY" ] && [ -z "$EXAM_GO" ]; then
    pattern=$(awk "$build_pattern" "$EXAM_ONLY")
    [ "$pattern" ] || exit 0
    set -- "-test.run=$pattern" "$@" # the command's own -run comes later, and wins
fi
# Add the canary tests, if there are any, to any test selection.
verbose=
stops_early=
count=$#
while [ "$count" -gt 0 ]; do
    argument=$1
    shift
    count=$((count - 1))
    case $argument in
        -test.run=*) [ -z "$EXAM_PASSES" ] || argument="$argument|^Test($EXAM_PASSES|$EXAM_FAILS)\$" ;;
        -test.v=true | -test.v=test2json) verbose=1 ;;
        -test.failfast | -test.failfast=true) stops_early=1 ;;
    esac
    set -- "$@" "$argument"
done

# The failing canary first reports a nested failing test, and passes if that test failed.
# shellcheck disable=SC2016
report_filter='
function quote(text) {
    gsub(/\\/, "&&", text)  # versions of awk disagree about backslashes in a replacement
    gsub(/"/, "\\\"", text)
    return "\"" text "\""
}
function record(name, result, why, unloaded) {
    printf "{\"test\": %s, \"file\": %s, \"result\": \"%s\", \"why\": %s, \"unloaded\": %s}\n", \
        quote(name), quote(ENVIRON["PWD"]), result, quote(why), quote(unloaded) >> ENVIRON["EXAM_REPORT"]
    fflush(ENVIRON["EXAM_REPORT"])  # write whole lines: other packages run concurrently
}
function mark(kind, name) {
    print kind " " name >> ENVIRON["EXAM_GO_MARKS"]
    fflush(ENVIRON["EXAM_GO_MARKS"])
}
function keep_output(line) {  # the end of what the current test printed, or the start of a panic
    gsub(/[^!-~]+/, " ", line)  # half of a character would invalidate the report line
    if (panic || line ~ /^ ?(PASS|FAIL|coverage: .*)?$/) return
    panic = line ~ /^panic: /
    sub(/^ /, "", line)
    if (!panic && said[test] != "") line = said[test] " " line
    said[test] = substr(line, panic || length(line) < 300 ? 1 : length(line) - 299, 300)
}
function finish_test(name, outcome) {
    delete running[name]
    if (name != fails && outcome == "FAIL") failures[++failure_count] = name  # a panic is printed later
    else if (name != fails) record(name, results[outcome], outcome == "SKIP" ? said[name] : "")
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
match($0, /\001status [0-9]+$/) {
    status = substr($0, RSTART + 8) + 0
    $0 = substr($0, 1, RSTART - 1)
    if ($0 == "") next
}
{ bare = $0; sub(/^\026/, "", bare) }
bare ~ /^=== (RUN|PAUSE|CONT|NAME|ATTR|ARTIFACTS) +[^ ]/ {
    split(bare, fields, / +/)
    test = fields[3]
    if (fields[2] == "RUN") { running[test] = 1; has_started = 1; has_summary = 0 }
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
bare ~ /^(PASS|FAIL)$/ { has_summary = 1 }
{ keep_output(bare) }
!verbose && (/^    [^ ].*\.go:[0-9]+: / || (logs && /^        /)) {  # shown only if the test fails
    buffered[test] = buffered[test] $0 "\n"
    logs = 1
    next
}
{ logs = 0; print; fflush() }
END {
    for (name in running) {  # the binary exited during these tests
        failures[++failure_count] = name
        was_in_test = 1
    }
    for (n = 1; n <= failure_count; n++) record(failures[n], "failed", said[failures[n]])
    why = "the test binary failed" (said[test] == "" ? "" : ": " said[test])
    if (status && !failure_count) record("", "failed", why, why)  # in init or TestMain
    # A test that replaces os.Stdout swallows the summary. A panic exits with 2.
    has_ended = has_summary || !has_started || (!was_in_test && status < 2)
    if (has_ended) mark(failure_count && stops_early ? "stop" : "end", "go test in " ENVIRON["PWD"])
    if (!status && !has_started && !has_summary) mark("silent", ENVIRON["PWD"])
}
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
    [ "$exit_code" -eq 0 ] || printf '\001status %d\n' "$exit_code"
    return "$exit_code"
}
marks=$EXAM_REPORT.marks
[ -z "$EXAM_GO" ] || marks=/dev/null # a test that runs `go test` may mean it to crash
printf 'begin go test in %s\n' "$PWD" >>"$marks"
{
    status=$({
        { run_binary "$@"; echo $? >&3; } |
            EXAM_GO_MARKS=$marks \
                awk -v verbose="$verbose" -v stops_early="$stops_early" "$report_filter" >&4
    } 3>&1)
} 4>&1
exit "$status"
