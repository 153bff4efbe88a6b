#!/bin/bash
# Twelve one-task workers, four at a time. The arguments are passed to `waggle work`:
#
#   export PROJECT_URL=... WAGGLE_INVITE=... ANTHROPIC_API_KEY=...
#   sbatch slurm-array.sh --agent claude
#
# The nodes need waggle on PATH (`pipx install CHECKOUT`) and the right to push to PROJECT_URL. Use
# SSH for that, because the job does not read the credential helpers in your ~/.gitconfig. If the
# nodes deny user namespaces, run the job in a container and export WAGGLE_SANDBOX=container. To
# work on issues, also export WAGGLE_FORGE_TOKEN, which git does not get.
#
#SBATCH --job-name=waggle
#SBATCH --array=1-12%4
#SBATCH --time=02:00:00
#SBATCH --output=waggle-%A-%a.out
set -euo pipefail

scratch=$(mktemp -d)
arguments="--max-tasks 1 $*"
clean_up() {
  # 11 means that some work was not pushed. After a crash (1) or a fatal signal, that is unknown.
  # 130 means that the worker was stopped and pushed everything.
  if [[ -d $scratch/project/.git/waggle ]] && (($1 == 1 || $1 == 11 || ($1 > 128 && $1 != 130))); then
    echo "Kept $scratch on $HOSTNAME. Run 'waggle work $arguments' in its project." >&2
  else
    chmod -R u+rwX "$scratch" && rm -rf "$scratch"
  fi
}
trap 'clean_up $?' EXIT

# On scancel and at the time limit, Slurm sends SIGTERM to the job's processes, and SIGKILL after
# KillWait seconds. That must be more than 20; the default is 30. This shell waits for waggle.
trap : TERM

# Each worker gets an empty home on the node, so that workers share no files, but keeps your name.
name=$(git config user.name || echo waggle)
email=$(git config user.email || echo waggle@localhost)
export HOME=$scratch/home
unset XDG_CACHE_HOME XDG_CONFIG_HOME XDG_DATA_HOME XDG_STATE_HOME
mkdir "$HOME"

git clone --quiet -- "$PROJECT_URL" "$scratch/project"
cd "$scratch/project"
git config user.name "$name"
git config user.email "$email"
[[ -z ${LOG_URL:-} ]] || waggle init --remote "$LOG_URL" # a separate remote for the logs
waggle work --max-tasks 1 "$@"
