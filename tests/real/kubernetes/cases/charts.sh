# Installs every chart of a directory with its default values, and waits until it is ready. A chart
# may be refused only because it needs admission webhooks.
installed=0 failed=0
for chart in "$CHARTS"/*/; do
    name=$(basename "$chart")
    if output=$(helm install "$name" "$chart" --wait --wait-for-jobs --timeout 60s 2>&1); then
        pods=$(kubectl get pods --no-headers | wc -l)
        echo "ready    $name, with $pods pods"
        helm uninstall "$name" --wait --timeout 60s >/dev/null
        installed=$((installed + 1))
    elif [[ $output == *'no matches for kind "'*'WebhookConfiguration"'* ]]; then
        echo "refused  $name: it needs admission webhooks"
    else
        echo "FAILED   $name: $(grep -v '^level=\|^[IW][0-9]' <<<"$output" | tail -5)"
        kubectl get pods
        helm uninstall "$name" --ignore-not-found >/dev/null
        failed=$((failed + 1))
    fi
    kubectl delete pvc --all >/dev/null
done
says '^0$' echo "$failed"
((installed >= 20))
