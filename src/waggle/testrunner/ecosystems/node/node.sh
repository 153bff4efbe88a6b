#!/bin/sh
# A PATH shim for node and bun. Turborepo passes only the variables that a task declares, and PATH, so
# this restores the reporters' variables. All others stay as restricted as in the project's own CI.
shim_dir=${0%/*}
program=$(PATH=${PATH##*"$shim_dir":}; command -v "${0##*/}") || exit 127
if [ "$TURBO_HASH" ] && [ -z "$EXAM_REPORT" ]; then
    # shellcheck disable=SC1091
    . "${shim_dir%/*}/variables.sh"
fi
# A package script may also replace NODE_OPTIONS.
preload=${shim_dir%/*}/node/preload.cjs
case $NODE_OPTIONS in
    *"$preload"*) ;;
    *) [ -z "$EXAM_REPORT" ] || export NODE_OPTIONS="$NODE_OPTIONS --require=\"$preload\"" ;;
esac
exec "$program" "$@"
