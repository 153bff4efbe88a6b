# A worker image. waggle is not on PyPI, so build it in the root of a waggle checkout:
#
#   docker build -f examples/fleet/Dockerfile -t waggle-worker .
#   docker run --name worker --stop-timeout 30 -e PROJECT_URL -e WAGGLE_FORGE_TOKEN \
#     -e WAGGLE_INVITE -e ANTHROPIC_API_KEY waggle-worker && docker rm worker
#
# Keep a container that failed, which may have unpushed work. `docker start -a worker` resumes it.
FROM python:3.15-slim-trixie
COPY --from=node:26-trixie-slim /usr/local /usr/local

# Add the tools that your project's tests need.
RUN apt-get update \
    && apt-get install --yes --no-install-recommends \
        ca-certificates git libatomic1 openssh-client tini \
    && rm -rf /var/lib/apt/lists/* \
    && useradd --uid 1000 --create-home node

ARG CLAUDE_CODE_VERSION=latest
RUN npm install --global "@anthropic-ai/claude-code@${CLAUDE_CODE_VERSION}"

RUN --mount=type=bind,target=/usr/src/waggle \
    python3 -m venv /opt/waggle \
    && /opt/waggle/bin/pip install --no-cache-dir /usr/src/waggle \
    && ln -s /opt/waggle/bin/waggle /usr/local/bin/waggle
COPY examples/fleet/worker.sh /usr/local/bin/waggle-worker

# Containers deny the namespaces that bubblewrap needs, so the container is the sandbox.
ENV WAGGLE_SANDBOX=container
ENV CLONE_DIR=/home/node/project
# The user `node`. Kubernetes can verify only a number as not being root.
USER 1000
WORKDIR /home/node
ENTRYPOINT ["tini", "--", "waggle-worker"]
CMD ["--agent", "claude", "--max-tasks", "1"]
