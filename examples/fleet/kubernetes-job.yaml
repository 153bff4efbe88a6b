# Twelve one-task workers, four at a time, from the image that the Dockerfile builds.
#
#   kubectl create secret generic waggle --from-env-file=secrets.env
#   kubectl create -f kubernetes-job.yaml
#
# secrets.env sets WAGGLE_INVITE, WAGGLE_FORGE_TOKEN and ANTHROPIC_API_KEY.
apiVersion: batch/v1
kind: Job
metadata:
  name: waggle
spec:
  completions: 12
  parallelism: 4
  backoffLimit: 24 # restarts and evictions of all pods together
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels:
        app.kubernetes.io/name: waggle-worker
    spec:
      # A worker that failed is restarted with the same clone, and pushes what it could not before.
      restartPolicy: OnFailure
      volumes:
        - { name: home, emptyDir: {} }
      # waggle needs up to 20 seconds to push its checkpoints and release its tasks.
      terminationGracePeriodSeconds: 45
      # In container mode, agents can read every mounted file.
      automountServiceAccountToken: false
      containers:
        - name: worker
          image: registry.example.com/waggle-worker:latest
          args: ["--agent", "claude", "--max-tasks", "1", "--listen", "0.0.0.0:9464"]
          env:
            - { name: PROJECT_URL, value: "https://git.example.com/team/project.git" }
            - { name: WAGGLE_SANDBOX, value: container }
          envFrom:
            - secretRef: { name: waggle }
          volumeMounts:
            - { name: home, mountPath: /home/node }
          ports:
            - { name: metrics, containerPort: 9464 }
          # The port opens after the clone, which may take ten minutes here.
          startupProbe:
            httpGet: { path: /healthz, port: metrics }
            periodSeconds: 10
            failureThreshold: 60
          livenessProbe:
            httpGet: { path: /healthz, port: metrics }
            periodSeconds: 30
            timeoutSeconds: 10
          resources:
            requests: { cpu: "1", memory: 2Gi }
            limits: { memory: 4Gi }
          securityContext:
            runAsNonRoot: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
            seccompProfile: { type: RuntimeDefault }
