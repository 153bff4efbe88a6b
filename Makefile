# Everything that waggle's developers run, from a fresh machine with git, make and Python >= 3.11.
PYTHON ?= python3
BIN := .venv/bin
NODE := tests/exam/runners/node
DATA ?=
ONLY ?=
# `make bench-choice QUICK=--quick` leaves out what takes most of its time.
QUICK ?=
# Tests wait for processes and hosts as much as they compute: twice as many as there are cores.
WORKERS ?= $(shell $(PYTHON) -c 'import os; print(2 * (os.cpu_count() or 1))')

# Tests, demo and benchmarks start thousands of processes, which must not compile waggle each time.
export PYTHONDONTWRITEBYTECODE =

.PHONY: help install demo test lint bench bench-bet bench-choice bench-question cheats replay strangers honest clients repair-table files hour once night package pictures gauge mutants docs surface soak fleet lock clean
.DEFAULT_GOAL := help

help: ## show this list
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/^([a-z-]+):.*## /\1\t/' | expand -t 16

# The stamp is newer than what was installed from: a second run does nothing and needs no network.
.venv/installed: requirements.lock pyproject.toml
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11))' || { echo "waggle needs Python 3.11 or newer; set PYTHON=..."; exit 1; }
	test -x $(BIN)/python || $(PYTHON) -m venv .venv
	$(BIN)/python -m pip install --quiet --require-hashes -r requirements.lock
	$(BIN)/python -m pip install --quiet --no-deps --no-build-isolation --editable .
	@touch $@

# The JavaScript runners that tests start. Without npm there are none, and those tests say so.
$(NODE)/node_modules/installed: $(NODE)/package-lock.json
	@if command -v npm >/dev/null; then \
		npm ci --prefix $(NODE) --ignore-scripts --no-audit --no-fund --silent && touch $@; \
	else echo "npm is not installed: tests of JavaScript's runners are skipped"; fi

install: .venv/installed ## install waggle and its tools into .venv

demo: .venv/installed ## real repair agents race on real bugs, under a minute
	@$(BIN)/waggle demo

test: .venv/installed $(NODE)/node_modules/installed ## the whole test suite
	$(BIN)/python -m pytest -n $(WORKERS) --dist worksteal -rs

lint: .venv/installed ## style, types, import contracts
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIN)/mypy
	$(BIN)/lint-imports --no-cache

bench: .venv/installed ## measure, and write docs/BENCHMARKS.md
	$(BIN)/python -m bench $(if $(DATA),--data $(DATA))

# What waggle's rule is held against has packages of its own, so an environment of its own, too.
RIVALS := build/rivals
$(RIVALS)/installed: Makefile
	$(PYTHON) -m venv $(RIVALS)
	$(RIVALS)/bin/python -m pip install --quiet crowd-kit==1.4.2 scikit-learn==1.9.1 'msgspec>=0.19'
	@touch $@

bench-choice: $(RIVALS)/installed ## replay real results through the choice and other rules (DATA=folder)
	OPENBLAS_NUM_THREADS=1 PYTHONPATH=src $(RIVALS)/bin/python -m bench.ranking --data $(DATA) $(QUICK)

bench-bet: .venv/installed ## own logs or a coordinator? into docs/BET.md (DATA=folder, REAL=1)
	$(BIN)/python -m bench.coordination $(if $(DATA),--data $(DATA)) $(if $(REAL),--real)

cheats: .venv/installed ## try ways to pass exams without work, and write the table in docs/TRUST.md
	$(BIN)/python -m bench.cheats

replay: .venv/installed ## replay real commits through `waggle work` (ARGS="CLONE RANGE --test CMD"; docs/REPLAY.md)
	$(BIN)/python -m bench.replay $(ARGS)

bench-question: .venv/installed ## what one question is worth, on recorded programs (DATA=folder)
	$(BIN)/python -m bench.ranking.question --data $(DATA)

strangers: .venv/installed ## race in public projects, and write docs/STRANGERS.md (ONLY="name ...": some, unwritten)
	$(BIN)/python -m bench.projects $(ONLY)

honest: .venv/installed ## what exams take back of honest commits, into docs/TRUST.md (CLONES="DIR ...")
	$(BIN)/python -m bench.honest $(CLONES) $(if $(EACH),--each $(EACH)) $(if $(TUNED),--tuned $(TUNED))

clients: .venv/installed ## race the real clients on a scripted model, and write docs/CLIENTS.md
	$(BIN)/python -m bench.clients $(if $(CLIENTS),--install $(CLIENTS))

repair-table: .venv/installed ## tabulate which repair agent wins, over 20 seeds
	$(BIN)/python -m bench.repair

files: .venv/installed ## count the lines that shared files lose, simulated and with real programs
	$(BIN)/python -m pytest -q -s -p no:xdist tests/texts/test_hour.py tests/sharing/test_node.py

MINUTES ?= 60
hour: .venv/installed ## Claude Code and editors write one shared file, into docs/FILES.md (MINUTES=60)
	$(BIN)/python -m bench.shared_files --minutes $(MINUTES) --out docs/FILES.md

once: .venv/installed ## 1,000 effects and 10,000 lock races while all is killed, into docs/ONCE.md
	$(BIN)/python -m bench.effects --out docs/ONCE.md

night: .venv/installed ## what a night costs beside its agents, into docs/NIGHT.md (SIGBOUND=its sigbench)
	$(BIN)/python -m bench.queue $(if $(SIGBOUND),--sigbound $(SIGBOUND))

package: .venv/installed ## build what is released, install it by name, and race with it
	$(BIN)/python -m tools.release

pictures: .venv/installed ## take the README's pictures of the page, from the demonstration
	$(BIN)/python -m tools.screenshots

gauge: .venv/installed ## measure the house, and write docs/ARCHITECTURE.md's table
	$(BIN)/python tools/gauge.py

# What notes which test reaches which line is needed for this alone, so it lies apart.
COUNT ?= 160
SEED ?= 1
build/coverage/installed: .venv/installed
	$(BIN)/python -m pip install --quiet --no-deps --target build/coverage coverage==7.18.0 pytest-cov==7.1.0
	@touch $@

mutants: build/coverage/installed ## plant small faults, and write what tests catch (COUNT=160 SEED=1)
	PYTHONPATH=build/coverage nice -n 10 $(BIN)/python -m tools.mutants --count $(COUNT) --seed $(SEED)

surface: .venv/installed ## add what is newly offered to tests/surface.txt: it is kept for good
	$(BIN)/python tools/surface.py

docs: .venv/installed ## write the reference, the page on MCP and the tables of operations and folds from the code
	$(BIN)/python tools/catalogue.py
	$(BIN)/python tools/reference.py > docs/REFERENCE.md
	$(BIN)/python tools/mcp_page.py > docs/MCP.md
	$(BIN)/python tools/example.py
	$(BIN)/python tools/offer.py > src/waggle/mcp/schema_cache.json
	$(BIN)/python tools/methods.py > .methods.pyi && mv .methods.pyi src/waggle/api/methods.pyi
	$(BIN)/python tools/shapes.py > .shapes.py && mv .shapes.py src/waggle/shapes.py
	$(BIN)/python tools/package.py > .package.pyi && mv .package.pyi src/waggle/__init__.pyi
	$(BIN)/ruff check --quiet --fix --select I src/waggle/__init__.pyi src/waggle/api/methods.pyi src/waggle/shapes.py
	$(BIN)/ruff format --quiet src/waggle/__init__.pyi src/waggle/api/methods.pyi src/waggle/shapes.py

soak: .venv/installed ## the randomised tests with thousands of examples
	WAGGLE_TESTS=soak $(BIN)/python -m pytest -n $(WORKERS) --dist worksteal \
		tests/laws tests/choice tests/log tests/base tests/store tests/sync tests/fleet tests/repair tests/crash

fleet: .venv/installed ## 400 lives of a fleet, planted bugs made short, 100,000 forged entries: 10 minutes
	FLEET_LIVES=400 $(BIN)/python -m pytest -n $(WORKERS) --dist worksteal -rP \
		tests/fleet tests/sync/test_hostile.py::test_no_entry_stops_a_reader

lock: .venv/installed ## resolve the dependencies anew into requirements.lock
	$(BIN)/python -m pip install --quiet uv
	$(BIN)/uv pip compile --quiet --universal --python-version 3.11 --generate-hashes --no-emit-index-url \
		--no-emit-find-links --group dev --custom-compile-command "make lock" pyproject.toml -o requirements.lock

clean: ## remove what was installed and built
	rm -rf .venv $(NODE)/node_modules build dist .mypy_cache .ruff_cache .pytest_cache .hypothesis
