# A chart with hooks, through both major versions of Helm.
for helm in "$HELM3_BIN/helm" "$HELM4_BIN/helm"; do
    wait=(--wait --timeout 120s)
    says 'STATUS: deployed' "$helm" install shop "$FIXTURES/chart" "${wait[@]}"
    says 'migrated to 1' kubectl logs job/shop-migrate
    # A pod is reported ready before the nodes have added it to load balancing.
    soon 'version=1' inside deploy/shop 'wget -qO- http://shop:8080/'

    "$helm" upgrade shop "$FIXTURES/chart" --set version=2 "${wait[@]}" >/dev/null
    says 'migrated to 2' kubectl logs job/shop-migrate
    soon 'version=2' inside deploy/shop 'wget -qO- http://shop:8080/'

    "$helm" rollback shop 1 "${wait[@]}" >/dev/null
    soon 'version=1' inside deploy/shop 'wget -qO- http://shop:8080/'
    says '3.*deployed.*Rollback to 1' "$helm" history shop

    "$helm" uninstall shop "${wait[@]}" >/dev/null
    kubectl delete job shop-migrate >/dev/null
    soon 'No resources found' kubectl get all,secrets
done
