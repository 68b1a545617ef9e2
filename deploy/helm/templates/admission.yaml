{{- if (.Values.rollout).admissionPolicy -}}
{{- $name := include "rowlock.name" . -}}
# Makes the API server refuse a rollout that would lose the quorum, whichever tool requests it.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}.{{ .Release.Namespace }}.rowlock
  labels:
    {{- include "rowlock.member" . | nindent 4 }}
    {{- include "rowlock.userLabels" (list $ 4) }}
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
    - name: unready
      expression: oldObject.spec.replicas - variables.ready
    - name: rolling
      expression: >-
        oldObject.spec.updateStrategy.type != 'OnDelete' && oldObject.status.?currentRevision != oldObject.status.?updateRevision
    # A new rollout starts again with the highest ordinal. While the running one is at that pod, as after a bad upgrade, the pod does
    # not count. Any later pod does, although the status reports it as ready while it terminates.
    - name: down
      expression: >-
        !variables.rolling ? variables.unready :
        oldObject.status.?currentReplicas.orValue(0) == oldObject.spec.replicas - 1 ? variables.unready - 1 :
        variables.unready == 0 ? 1 : variables.unready
  validations:
    - expression: "variables.ready == 0 || variables.down < (oldObject.spec.replicas < 5 ? 1 : 2)"
      message: >-
        this change restarts the members, which would lose the quorum, because a member is not ready or is being replaced.
        Wait for it or, if this change repairs it, use the update strategy OnDelete (the chart's rollout.onDelete=true)
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}.{{ .Release.Namespace }}.rowlock
  labels:
    {{- include "rowlock.member" . | nindent 4 }}
    {{- include "rowlock.userLabels" (list $ 4) }}
spec:
  policyName: {{ $name }}.{{ .Release.Namespace }}.rowlock
  validationActions: [Deny]
{{- end }}
