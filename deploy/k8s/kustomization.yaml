# A cluster of three members and two workers: kubectl apply -k deploy/k8s
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: rowlock
resources:
  - namespace.yaml
  - account.yaml
  - members.yaml
  - services.yaml
  - disruption.yaml
  - network.yaml
  - worker.yaml
images:
  # The image built from deploy/Containerfile. Set your registry and a fixed tag here.
  - name: rowlock
    newName: rowlock
    newTag: 0.12.0
