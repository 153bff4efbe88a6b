#!/bin/sh
# A PATH shim for deno that makes `deno test` write a JUnit report to the test run's directory.
shim_dir=${0%/*}
deno=$(PATH=${PATH##*"$shim_dir":}; command -v deno) || exit 127
case " $* " in
    *" --junit-path"*) ;;
    " test "*)
        shift
        set -- test "--junit-path=${EXAM_REPORT%/*}/deno.$$.xml" "$@"
        ;;
esac
exec "$deno" "$@"
