# Four workers every night. Save this as .github/workflows/waggle.yml in your project, and set the
# secrets WAGGLE_INVITE and ANTHROPIC_API_KEY and the variable WAGGLE_SOURCE, the git URL of waggle.
#
# To work on issues, also set the secret WAGGLE_FORGE_TOKEN. Without it, workers use the job's own
# token: you must then allow Actions to create pull requests in the repository's settings, and
# approve the workflow runs of each pull request.
name: waggle
on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
permissions:
  contents: write # workers push their logs and candidates under refs/waggle/
  # The rest is for projects with [forge].
  issues: write
  pull-requests: write
  statuses: write
  checks: read
  actions: read
jobs:
  work:
    strategy:
      fail-fast: false
      matrix:
        worker: [1, 2, 3, 4]
    runs-on: ubuntu-latest
    timeout-minutes: 140
    env:
      GIT_USER_NAME: github-actions[bot]
      GIT_USER_EMAIL: 41898282+github-actions[bot]@users.noreply.github.com
    steps:
      - uses: actions/setup-python@v5
        with: { python-version: "3.15" }
      # Also install the tools that your project's tests need.
      - name: Install waggle and the agent
        env:
          WAGGLE_SOURCE: ${{ vars.WAGGLE_SOURCE }}
        run: |
          git clone --depth 1 -- "$WAGGLE_SOURCE" "$RUNNER_TEMP/waggle"
          pipx install --python python3.15 "$RUNNER_TEMP/waggle"
          npm install --global @anthropic-ai/claude-code
      # worker.sh clones the project. actions/checkout would leave the token where agents can read
      # it. `timeout` stops waggle before the job's limit, which would not give it 20 seconds.
      - name: Work on the queue
        env:
          PROJECT_URL: ${{ github.server_url }}/${{ github.repository }}.git
          CLONE_DIR: ${{ runner.temp }}/project
          WAGGLE_FORGE_TOKEN: ${{ secrets.WAGGLE_FORGE_TOKEN || github.token }}
          WAGGLE_INVITE: ${{ secrets.WAGGLE_INVITE }}
          WAGGLE_SANDBOX: container
          ANTHROPIC_API_KEY: ${{ secrets.ANTHROPIC_API_KEY }}
        run: >-
          exec timeout --foreground --kill-after=45 120m
          "$RUNNER_TEMP/waggle/examples/fleet/worker.sh" --agent claude --max-tasks 3
      # The runner's disk is deleted after the job, so wait for a remote that was unavailable.
      # A worker that could not join has no remote in its settings, and nothing to push.
      - name: Push the remaining results
        if: failure()
        working-directory: ${{ runner.temp }}/project
        env:
          WAGGLE_FORGE_TOKEN: ${{ secrets.WAGGLE_FORGE_TOKEN || github.token }}
        run: timeout 15m sh -c 'until waggle sync --send; do grep -qs "^remotes = ..[^]]" .git/waggle/config.toml || exit 0; sleep 30; done'
