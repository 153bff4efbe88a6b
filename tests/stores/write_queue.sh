#!/bin/sh
# Create a store whose queue has landed, squashed, reverted and waiting work, and archive it for
# tests/e2e/queue/test_legacy_queues.py. The arguments are those of write.sh.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
top=$(mktemp -d)
PATH="$1:/usr/bin:/bin" HOME="$top/home" USER=user LOGNAME=user
export PATH HOME USER LOGNAME GIT_CONFIG_NOSYSTEM=1
mkdir "$HOME"
cd "$top"
git config --global user.name user
git config --global user.email user@example.org

git init -q --bare -b main remote.git
git init -q -b main one
cd one
git remote add origin "$top/remote.git"
printf 'tests = ["true"]\nplaceholder_tests = true\n' > .waggle.toml
cat > agent.sh <<'END'
name=$(head -n 1)
echo "$name" > "$name.txt"
END
git add -A
git commit -qm start
git push -qu origin main
git push -q origin main:release/1
git remote set-head origin main
waggle init

finish() {
  waggle task add "$1"
  waggle work --agent "sh agent.sh"
}
squash() {
  git pull -q --ff-only
  git merge -q --squash waggle/next
  git commit -qm Squashed
  git push -q
}

finish landed
waggle land
finish squashed
squash
finish later
waggle land
finish reverted
squash
finish waiting
waggle task add open
waggle sync
git revert --no-edit HEAD
git push -q origin main main:topic

mkdir -p "$HOME/.cache/waggle/worktrees" "$here/queues"
python3 "$here/pack.py" "$top" "$here/queues/$2.tar.xz"
