#!/bin/sh
# Clone a project and run one worker in the clone. The arguments are passed to `waggle work`.
#
#   PROJECT_URL         the project's git remote
#   WAGGLE_INVITE       the output of `waggle members invite`
#   WAGGLE_FORGE_TOKEN  a token that may push, and work on issues if the project has [forge]; for
#                       one that expires, set WAGGLE_FORGE_TOKEN_FILE or WAGGLE_FORGE_TOKEN_COMMAND
#   GIT_TOKEN           optional: another token for git, which LOG_URL gets too
#   GIT_USER_NAME, GIT_USER_EMAIL
#                       optional: the identity in waggle's commits, if git has none
#   LOG_URL             optional: another git remote, for waggle's logs and checkpoints
#   CLONE_DIR           where to clone; a worker that is restarted there pushes what it could not
set -eu
clone=${CLONE_DIR:-$(mktemp -d)/project}

# The helper gets the token anew for each connection, so it is current and never written to the
# disk. The forge's token goes only to the project's host.
host=$(echo "$PROJECT_URL" | sed -n 's|^https\{0,1\}://\([^/]*@\)\{0,1\}\([^/]*\).*|\2|p')
# shellcheck disable=SC2016
helper='!f() {
  [ "$2" = get ] && cd / || return 0
  token=$GIT_TOKEN
  if [ -z "$token" ] && grep -qixF "host=$1"; then
    token=$WAGGLE_FORGE_TOKEN
    [ -n "$token" ] || [ -z "$WAGGLE_FORGE_TOKEN_FILE" ] || token=$(cat -- "$WAGGLE_FORGE_TOKEN_FILE")
    [ -n "$token" ] || token=$(sh -c "$WAGGLE_FORGE_TOKEN_COMMAND")
  fi
  [ -z "$token" ] || printf "username=%s\npassword=%s\n" "${GIT_USER:-x-access-token}" "$token"
}; f '"'$host'"
if [ ! -e "$clone" ]; then
  partial=$(mktemp -d "$clone.XXXXXX") # so that a restart never finds half of a clone
  git clone --quiet --config "credential.helper=$helper" -- "$PROJECT_URL" "$partial"
  mv "$partial" "$clone"
fi
cd "$clone"
git config user.name > /dev/null || git config user.name "${GIT_USER_NAME:-waggle}"
git config user.email > /dev/null || git config user.email "${GIT_USER_EMAIL:-waggle@localhost}"
[ -z "${LOG_URL:-}" ] || waggle init --remote "$LOG_URL"

# exec lets SIGTERM reach waggle, which then pushes its checkpoints and releases its tasks.
exec waggle work "$@"
