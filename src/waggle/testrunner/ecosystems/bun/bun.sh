#!/bin/sh
# A PATH shim for bun that makes `bun test` write a JUnit report to the test run's directory.
shim_dir=${0%/*}
report_dir=${shim_dir%/*}
bun=$(PATH=${PATH##*"$shim_dir":}; command -v bun) || exit 127
if [ "$TURBO_HASH" ] && [ -z "$EXAM_REPORT" ]; then # Turborepo drops undeclared variables
    # shellcheck disable=SC1091
    . "$report_dir/variables.sh"
fi
case "$* " in
    *" --reporter"*) exec "$bun" "$@" ;;
    "test "*) [ "$EXAM_REPORT" ] || exec "$bun" "$@" ;;
    *) exec "$bun" "$@" ;;
esac
shift
run=$(mktemp "$report_dir/bun.XXXXXX") || exit
echo "begin bun test" >>"$EXAM_REPORT.marks"
{
    EXAM_BUN_LOADED=$run.loaded "$bun" test --reporter=junit --reporter-outfile="$run" \
        --preload="$report_dir/bun-canaries.mjs" "$@" 2>&1
    echo $? > "$run.status"
} | tee "$run.log"
read -r status < "$run.status" || status=1
# Bun writes its report last. Without a test file, it loads nothing and writes none.
if grep -q '^Bailed out after' "$run.log"; then
    echo "stop bun test"
elif [ -s "$run" ] || [ ! -e "$run.loaded" ]; then
    echo "end bun test"
fi >>"$EXAM_REPORT.marks"

# Bun's report has no file in the name of a test, and omits files that fail outside their tests.
directory=$PWD/
directory=${directory#"$EXAM_ROOT"/} awk -F '"' -v OFS='"' '
    function escape(text) {
        gsub(/&/, "\\&amp;", text); gsub(/</, "\\&lt;", text); gsub(/"/, "\\&quot;", text)
        return text
    }
    BEGIN { directory = escape(ENVIRON["directory"]); print "<report>" }
    is_log {
        gsub(/\033\[[0-9;]*m|^::group::/, "")
        if (/\.[cm]?[jt]sx?:$/) file = escape(substr($0, 1, length($0) - 1))
        if (/^# Unhandled error between tests/)
            print "<testcase name=\"" directory file "\"><failure/></testcase>"
        next
    }
    $1 ~ /<testcase name=$/ && $3 == " classname=" && $7 == " file=" {
        count = split($4, suites, / &(amp;)?gt; /) # innermost first
        for (i = 1; i <= count; i++) $2 = suites[i] " > " $2
        $2 = directory $8 "::" $2
        $4 = ""
    }
    !/^<\?xml/
    END { print "</report>" }
' is_log=1 "$run.log" is_log=0 "$run" > "$run.xml"
exit "$status"
