# Four workers, from the image that the Dockerfile builds. Add this to your project's
# .gitlab-ci.yml, and set the masked variables WAGGLE_INVITE, ANTHROPIC_API_KEY and GIT_TOKEN, an
# access token with the Developer role and the scopes api and write_repository. Also mark them as
# protected, or the pipelines of the agents' branches can read them.
#
# To start the workers, schedule or run a pipeline on the default branch with RUN_WAGGLE set to
# "true". Set it on the schedule, not on the project, so that other pipelines start no paid agents.
waggle:
  image:
    name: registry.example.com/waggle-worker:latest
    entrypoint: [""]
  stage: test # if your project lists its own stages, name one of them
  needs: [] # start even if an earlier stage fails
  inherit:
    default: [tags] # the project's before_script would fail here, without a checkout
  parallel: 4
  timeout: 140m
  rules:
    - if: $RUN_WAGGLE != "true" || $CI_COMMIT_BRANCH != $CI_DEFAULT_BRANCH
      when: never
    - if: $CI_PIPELINE_SOURCE == "schedule" || $CI_PIPELINE_SOURCE == "web"
  variables:
    GIT_STRATEGY: none # waggle-worker makes its own clone, with the whole history
    PROJECT_URL: $CI_PROJECT_URL.git
    WAGGLE_FORGE_TOKEN: $GIT_TOKEN
    GIT_USER_NAME: waggle
    GIT_USER_EMAIL: waggle@$CI_SERVER_HOST
    WAGGLE_SANDBOX: container
  script:
    - status=0
    # `timeout` stops waggle before the job's limit, which would not give it 20 seconds.
    - timeout --foreground --kill-after=45 120m waggle-worker --agent claude --max-tasks 3 || status=$?
    # The runner's disk is deleted after the job, so wait for a remote that was unavailable.
    # A worker that could not join has no remote in its settings, and nothing to push.
    - cd "$CLONE_DIR"
    - timeout 15m sh -c 'until waggle sync --send; do grep -qs "^remotes = ..[^]]" .git/waggle/config.toml || exit 0; sleep 30; done'
    - exit "$status"
