#!/bin/sh
# Create a small store with a given version of waggle, and archive it for
# tests/integration/interfaces/cli/test_legacy_stores.py:
#
#     sh tests/stores/write.sh BIN NAME      # BIN contains that version's `waggle`; NAME is its commit
#
# The store has a little of everything that a store can contain, including a killed race. It reveals
# nothing about the machine that wrote it: names, times and paths are made up or omitted.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
top=$(mktemp -d)
PATH="$1:/usr/bin:/bin" HOME="$top/home" USER=user LOGNAME=user
export PATH HOME USER LOGNAME GIT_CONFIG_NOSYSTEM=1
export GIT_AUTHOR_NAME=user GIT_AUTHOR_EMAIL=user@example.org
export GIT_COMMITTER_NAME=user GIT_COMMITTER_EMAIL=user@example.org
mkdir "$HOME"
cd "$top"

id() { python3 -c 'import json, sys
found = json.loads(sys.stdin.read().splitlines()[-1])
print((found.get("candidate") or found["task"])["id"])'; }
new() { waggle "$@" --json | id; }

git init -q --bare -b main remote.git
git init -q -b main one
cd one
git remote add origin "$top/remote.git"
echo "once upon a time" > story.txt
echo 'grep -q hive story.txt' > check.sh
echo 'echo "in a hive" >> story.txt' > good.sh
echo 'echo "in a pond" >> story.txt' > bad.sh
cat > slow.sh <<'END'
if [ -e part.txt ]; then echo "second half" >> part.txt; exit; fi
echo "first half" > part.txt
sleep 600
END
git add . && git commit -qm story && git push -q origin main
waggle init

story=$(new task add "end the story" --prompt "make it end well" --priority 1 --label tale --as ann)
bees=$(new task add "name the bees" --rule "threshold(2)" --voter bob --voter cyd \
    --depends "$story" --as ann)
waggle task edit "$bees" --priority 2 --note "see the hive" --as bob
waggle task take "$story" --as ann
easy=$(new task add "already done" --as ann)
waggle task done "$easy" --note "it was easy" --as ann
gone=$(new task add "gone" --as ann)
waggle task remove "$gone" --as ann
bea=$(new publish "$bees" --text Bea --as ann)
maya=$(new publish "$bees" --text Maya --as dan)
waggle vote "$maya" --up --reason "sounds busy" --as bob
waggle vote "$maya" --up --as cyd
waggle vote "$bea" --score 30 --as bob
ruled=$(new task add "ruled upon" --as bob)
waggle publish "$ruled" --text one --as ann
two=$(new publish "$ruled" --text two --as bob)
waggle ruling "$ruled" "$two" --reason "shorter"
waggle fact add hive colour red --source paint.md --as ann
waggle fact add hive entrance south --as ann
waggle fact add pond depth 2 --as ann
waggle fact retract pond depth --as ann
waggle join --role build --as ann
waggle leave --reason done --as ann
waggle task add "elsewhere" --space side --as ann
waggle fact add cloud key AKIAIOSFODNN7EXAMPLQ --as ann || [ $? = 5 ] # quarantined: it looks like a secret
waggle race "put a hive in" --agent "sh good.sh" --agent "sh bad.sh" --test "sh check.sh"
waggle sync
waggle fact add not sealed yet --as ann

waggle race "write it all" --agent "sh slow.sh" --test true --checkpoint-every 0.1 &
race=$!
until git for-each-ref | grep -q "waggle-checkpoint.*run-1"; do sleep 0.1; done
kill -KILL $race
for note in .git/waggle/runs/*/*.process; do
    pid=$(python3 -c 'import json, sys; print(json.load(open(sys.argv[1]))["pid"])' "$note")
    kill -KILL -- "-$pid"
    rm "$note"
done

python3 "$here/pack.py" "$top" "$here/$2.tar.xz"
rm -rf "$top"
