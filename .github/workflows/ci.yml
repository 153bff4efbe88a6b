name: CI
on: [push, pull_request]
permissions:
  contents: read
jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-latest]
        python: ["3.15"]
        tier: [main, long-tail] # together, these are `.ci/run --all`
        include:
          - { os: macos-latest, python: "3.15" }
    runs-on: ${{ matrix.os }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - id: python
        uses: actions/setup-python@v5
        with: { python-version: "${{ matrix.python }}" }
      - if: runner.os == 'Linux'
        uses: mamba-org/setup-micromamba@v2
      # sudo resets the environment, so name the interpreter and pass on its library path.
      - if: runner.os == 'Linux'
        run: >-
          sudo env "PATH=$PATH" "LD_LIBRARY_PATH=$LD_LIBRARY_PATH"
          "PYTHON=${{ steps.python.outputs.python-path }}" .ci/run ${{ matrix.tier }}
      - if: runner.os != 'Linux'
        run: make test "PYTHON=${{ steps.python.outputs.python-path }}"
      - name: Check that the tests ran on the matrix's Python
        run: .venv/bin/python --version | grep -F "Python ${{ matrix.python }}."

  # Only this job runs Apple's sandbox-exec. It fails, and does not skip, if Seatbelt is unusable.
  seatbelt:
    runs-on: macos-latest
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@v4
      - id: python
        uses: actions/setup-python@v5
        with: { python-version: "3.15" }
      - uses: actions/setup-node@v4
        with: { node-version: "26" }
      - name: Run the demo
        run: make demo "PYTHON=${{ steps.python.outputs.python-path }}"
        env: { WAGGLE_SANDBOX: seatbelt }
      # The other steps run after a failure too, so that one run shows everything that is wrong.
      - if: ${{ !cancelled() }}
        run: make bytecode "PYTHON=${{ steps.python.outputs.python-path }}"
      - name: Run a pytest race and a Node race
        if: ${{ !cancelled() }}
        run: .venv/bin/pytest -rs tests/e2e/mac/test_seatbelt_races.py
      - name: Test the sandbox's rules
        if: ${{ !cancelled() }}
        run: >-
          .venv/bin/pytest -rs
          tests/integration/isolation/sandbox/test_contract.py tests/integration/isolation/sandbox/test_seatbelt.py
          tests/integration/isolation/sandbox/test_temp_dirs.py
      - name: Run the real Claude Code and Codex against a scripted model
        if: ${{ !cancelled() }}
        run: .venv/bin/python -m bench.clients.modes
      - name: Show what Seatbelt denied
        if: failure()
        run: /usr/bin/log show --last 40m --style compact --predicate 'sender == "Sandbox"'

  # Test the package as a user gets it: by name, from an index, without a compiler.
  package:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-python@v5
        with: { python-version: "3.15" }
      - run: make install && .venv/bin/python -m tools.release
      - uses: actions/upload-artifact@v4
        with: { name: package, path: dist }
