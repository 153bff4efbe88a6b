#!/bin/sh
# A PATH shim for go. `go test` runs each test binary through go-test.sh, which records the results.
# A package that fails to build is recorded as not loaded.
shim_dir=${0%/*}
go=$(PATH=${PATH##*"$shim_dir":}; command -v go) || exit 127
if [ "$1" = -C ] && [ "$3" = test ]; then
    cd "$2" && shift 2 || exit 2
fi
# Do not interfere with cross-compilation or with the user's own -exec runner.
if [ "$1" != test ] || [ "$GOOS$GOARCH" ] || [ "$GOFLAGS" != "${GOFLAGS#*-exec}" ]; then
    exec "$go" "$@"
fi
shift

# Capture go's exit status and then the packages that failed to build, while passing its output on.
# shellcheck disable=SC2016
find_unbuilt='
{ print | "cat >&4"; fflush("cat >&4") }
match($0, /FAIL(\t|\\t)[^ ]+ \[(build|setup) failed\]/) {
    split(substr($0, RSTART, RLENGTH), fields, /\t|\\t| /)
    packages = packages "\n" fields[2]
}
END { print packages }
'
{
    captured=$({
        { "$go" test -exec "sh ${shim_dir%/*}/go-test.sh" "$@" 3>&- 4>&-; echo $? >&3; } |
            awk "$find_unbuilt"
    } 3>&1)
} 4>&1
set -f
# shellcheck disable=SC2086
set -- $captured
status=$1
shift
if [ $# -gt 0 ]; then
    line='{"test": "", "file": {{printf "%q" .Dir}}, "result": "failed", "unloaded": "it does not build"}'
    "$go" list -e -f "$line" -- "$@" >>"$EXAM_REPORT" 2>/dev/null
fi
exit "$status"
