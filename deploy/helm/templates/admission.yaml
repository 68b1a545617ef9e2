{{- if (.Values.rollout).admissionPolicy -}}
{{- $name := include "rowlock.name" . -}}
# Makes the API server refuse a rollout that would lose the quorum, whichever tool requests it.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}.{{ .Release.Namespace }}.rowlock
  labels:
    {{- include "rowlock.member" . | nindent 4 }}
spec:
  matchConstraints:
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: {{ .Release.Namespace | quote }}
    resourceRules:
      - apiGroups: [apps]
        apiVersions: [v1]
        resources: [statefulsets]
        resourceNames: [{{ $name | quote }}]
        operations: [UPDATE]
  matchConditions:
    - name: restarts-members
      expression: >-
        object.spec.updateStrategy.type != 'OnDelete' &&
        (object.spec.template != oldObject.spec.template || oldObject.spec.updateStrategy.type == 'OnDelete')
    - name: not-a-repair
      expression: object.metadata.?annotations['rowlock/repair'].orValue('') != 'true'
  variables:
    - name: ready
      expression: oldObject.status.?readyReplicas.orValue(0)
    # After a bad upgrade, the one updated pod is down. It is also the first to be replaced, so it does not count.
    - name: down
      expression: >-
        oldObject.spec.replicas - variables.ready -
        (oldObject.spec.updateStrategy.type != 'OnDelete' && oldObject.status.?updatedReplicas.orValue(0) == 1 &&
        oldObject.status.currentRevision != oldObject.status.updateRevision ? 1 : 0)
  validations:
    - expression: "variables.ready == 0 || variables.down < (oldObject.spec.replicas < 5 ? 1 : 2)"
      message: >-
        this change restarts the members, which would lose the quorum, because a member is not ready.
        Wait until it is ready or, if this change repairs it, set the chart's rollout.onDelete=true
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}.{{ .Release.Namespace }}.rowlock
  labels:
    {{- include "rowlock.member" . | nindent 4 }}
spec:
  policyName: {{ $name }}.{{ .Release.Namespace }}.rowlock
  validationActions: [Deny]
{{- end }}
