#!/bin/sh
# Replaces the outdated pods of kubernetes.yaml, and waits until all pods are ready. It evicts them, so the disruption
# budget keeps the quorum. It can be interrupted and run again.
#
# Usage: [NAMESPACE=shop] rollout.sh [NAME [SECONDS]]
# NAME is that of the StatefulSet and of its budget, and the label `app` of its pods.
#
# The script fails after SECONDS, by default an hour. Its user must be allowed to create `pods/eviction`, and to read
# the pods, the StatefulSet and the budget. A pod that is replaced for another reason gets an applied change too.
set -eu
name=${1:-orders}
deadline=$(($(date +%s) + ${2:-3600}))

get() { kubectl get ${NAMESPACE:+--namespace "$NAMESPACE"} "$@"; }
of_set() { get statefulset "$name" --output "jsonpath=$1"; }

# This fails without a budget, which would let all pods be evicted at once.
namespace=$(get poddisruptionbudget "$name" --output 'jsonpath={.metadata.namespace}')
generation=$(of_set '{.metadata.generation}')
replicas=$(of_set '{.spec.replicas}')
kubectl wait --namespace "$namespace" "statefulset/$name" --for "jsonpath={.status.observedGeneration}=$generation" >/dev/null

while :; do
    revision=$(of_set '{.status.updateRevision}')
    outdated=$(get pods --selector "app=$name,controller-revision-hash,controller-revision-hash!=$revision" --output name)
    counts=$(of_set '{.status.updatedReplicas} {.status.readyReplicas}')
    if [ -z "$outdated" ] && [ "$counts" = "$replicas $replicas" ]; then
        echo "all pods of $name are current and ready"
        exit
    fi
    for pod in $outdated; do
        pod=${pod#pod/}
        eviction='{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "'$pod'"}}'
        path=/api/v1/namespaces/$namespace/pods/$pod/eviction
        if answer=$(echo "$eviction" | kubectl create --raw "$path" --filename - 2>&1); then
            echo "$pod is stopping"
            break
        fi
        echo "$pod waits: $answer"
    done
    if [ "$(date +%s)" -ge "$deadline" ]; then
        echo "the rollout of $name has not ended in time: look at the pods that are not ready" >&2
        exit 1
    fi
    sleep 5
done
