# A cluster of three members: kubectl apply -k deploy/k8s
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
  # - worker/deployment.yaml # once it names your handler and queues
images:
  # The image built from deploy/Containerfile. Set your registry and a fixed tag here.
  - name: rowlock
    newName: rowlock
    newTag: 0.13.0
