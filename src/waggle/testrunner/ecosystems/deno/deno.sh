#!/bin/sh
# A PATH shim for deno that makes `deno test` write a JUnit report to the test run's directory.
shim_dir=${0%/*}
report_dir=${shim_dir%/*}
deno=$(PATH=${PATH##*"$shim_dir":}; command -v deno) || exit 127
case " $* " in
    *" --junit-path"* | *" --no-run "* | *" --help"* | *" -h "*) exec "$deno" "$@" ;;
    " test "*) shift ;;
    *) exec "$deno" "$@" ;;
esac
report=$report_dir/deno.$$.xml
marks=$report_dir/results.marks
echo "begin deno test" >>"$marks"
"$deno" test "--junit-path=$report" "$@"
status=$?
# Deno writes its report last. After --fail-fast, the report has the remaining tests as skipped.
if [ -s "$report" ]; then
    case "$status $* " in
        [1-9]*" --fail-fast"*) echo "stop deno test" ;;
        *) echo "end deno test" ;;
    esac >>"$marks"
fi
exit "$status"
