# Installs every chart of a directory with its default values, and waits until it is ready. The fake
# engine runs no programs, so a chart is only accepted if its pods wait for a Secret that it creates itself.
waits_only_for_secrets() {
    local reasons
    reasons=$(kubectl get pods -n "$HELM_NAMESPACE" --output \
        'jsonpath={range .items[*].status.containerStatuses[*].state.waiting}{.message}{"\n"}{end}' | grep .) &&
        ! grep -qv '^secret ".*" not found$' <<<"$reasons"
}

check() {
    local name output
    name=$(basename "$1")
    local -x HELM_NAMESPACE=chart-$name
    # Only one chart at a time can have ports 80 and 443.
    output=$(helm template "$name" "$1" --kube-version 1.34)
    if [[ $output =~ 'kind: Ingress'|'type: LoadBalancer' ]]; then
        exec 9>ports.lock
        flock 9
    fi
    kubectl create namespace "$HELM_NAMESPACE" >/dev/null
    if output=$(helm install "$name" "$1" --wait --wait-for-jobs --timeout 300s 2>&1); then
        output=$(kubectl get pods -n "$HELM_NAMESPACE" --no-headers | wc -l)
        helm uninstall "$name" --wait --timeout 120s >/dev/null
        echo "ready    $name (pods: $output)"
    elif [[ $output == *'deadline exceeded'* ]] && waits_only_for_secrets; then
        helm uninstall "$name" --wait --timeout 120s >/dev/null
        echo "accepted $name: its pods wait for a Secret"
    else
        echo "FAILED   $name: $(tail -5 <<<"$output")"
        kubectl get pods,pvc -n "$HELM_NAMESPACE"
        kubectl events -n "$HELM_NAMESPACE" --types=Warning
    fi
    kubectl delete namespace "$HELM_NAMESPACE" --timeout=120s >/dev/null
}

# Most of the time goes to the initial delays of probes, so several charts are installed at once.
export -f check waits_only_for_secrets
charts=("$CHARTS"/*/)
printf '%s\0' "${charts[@]}" | xargs -0 -n1 -P8 bash -ec 'check "$0"' | tee results
((${#charts[@]} == $(grep -cE '^(ready|accepted) ' results)))
((20 <= $(grep -c '^ready ' results)))
