#!/bin/sh
# A PATH shim for mvn. Under another name, it runs the wrapper that its first argument names.
#
# After a failed test, Maven skips the modules that depend on that module, even with --fail-at-end.
# This makes it ignore failed tests instead, and then restores the exit status.
case $0 in
    */mvn) maven=mvn report_dir=${0%/bin/mvn} ;;
    *) maven=$1 report_dir=${0%/*} && shift ;;
esac
# Take the shims off PATH, also for the Maven commands that a test starts.
while [ "${PATH#*"$report_dir/bin:"}" != "$PATH" ]; do
    PATH=${PATH%%"$report_dir/bin:"*}${PATH#*"$report_dir/bin:"}
done
log=$report_dir/maven.$$

# Run Maven, set `status`, and mark the end. Surefire writes no report for the class in which a JVM
# exits, and Maven may succeed all the same if it ignores failures or runs the tests itself.
run_maven() {
    echo "begin Maven Surefire" >>"$report_dir/results.marks"
    { "$maven" "$@"; echo $? >"$log.status"; } | tee "$log"
    read -r status <"$log.status" || status=1
    LC_ALL=C awk '
        { gsub(/\033\[[0-9;]*m|\r/, "") }
        /^(\[INFO\] )?Running [A-Za-z0-9_.$]+$/ { is_in_class = 1 }
        /Tests run: [0-9]/ { is_in_class = 0 }
        /^\[ERROR\].*(forked VM terminated|error in the forked process|timeout.* in the fork)/ { has_crashed = 1 }
        END { if (!is_in_class && !has_crashed) print "end Maven Surefire" }
    ' "$log" >>"$report_dir/results.marks"
}

case " $* " in
    *" -l "* | *" --log-file"*) exec "$maven" "$@" ;; # it prints nothing
    # The command decides itself, or must not continue after a failure.
    *maven.test.failure.ignore* | *deploy* | *release:*)
        run_maven "$@"
        exit "$status"
        ;;
esac
case " $* " in
    *" -Dtest="*) ;;
    # Old and new versions of Surefire have different options for modules without a match.
    *) [ -z "$EXAM_MAVEN_TESTS" ] || set -- "$@" "-Dtest=$EXAM_MAVEN_TESTS" \
        -Dsurefire.failIfNoSpecifiedTests=false -DfailIfNoTests=false ;;
esac

run_maven -Dmaven.test.failure.ignore=true "$@"
failure='There (are test failures|was a timeout)|for the individual test results'
if [ "$status" = 0 ] && LC_ALL=C grep -aqE "$failure" "$log"; then
    echo "waggle: tests failed; Maven was told to continue so that it tests the other modules too"
    status=1
elif LC_ALL=C grep -aqE "$failure" "$log" &&
    LC_ALL=C grep -a 'Failed to execute goal' "$log" | LC_ALL=C grep -aqvE 'surefire|failsafe'; then
    # Otherwise an excused test would explain the exit status, and hide a module that does not build.
    echo '{"test": "Maven build", "result": "failed", "unloaded": "a goal failed"}' >>"$EXAM_REPORT"
fi
rm -f "$log" "$log.status"
exit "$status"
