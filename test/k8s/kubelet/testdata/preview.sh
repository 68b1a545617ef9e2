# A preview is one small member in its own namespace, and deleting the namespace deletes its volume.
PREVIEW=$(basename "$HOME") # the scenario's namespace
doc docs/guides/environments.md#start-a-preview-on-kubernetes 1
voters 1
member enqueue reports
is pvc '.items | length == 1'
doc docs/guides/environments.md#start-a-preview-on-kubernetes 2
await is pvc '.items == []'
