# Three published charts, with images from Debian packages, serve requests and keep their data through an
# upgrade and a rollback. Only the images differ from the defaults.
wait=(--wait --timeout 240s)

# image NAME ROOTFS [DOCKERFILE-INSTRUCTION…]: imports the root file system, with the files in ./NAME added.
image() {
    local changes=()
    for change in "${@:3}"; do changes+=(--change "$change"); done
    mkdir -p "$1"
    tar -xf "$2" -C "$1" --skip-old-files
    tar -c -C "$1" . | docker import "${changes[@]}" - "local/$1:1" >/dev/null
}

# survives RELEASE SELECTOR CHECK UPGRADE-VALUE VALUES…: the function CHECK prints `kept` after each step.
survives() {
    local before
    uids() { kubectl get pods -l "$1" -o 'jsonpath={.items[*].metadata.uid}'; }
    for step in upgrade rollback; do
        before=$(uids "$2")
        case $step in
            upgrade) helm upgrade "$1" "$CHARTS/$1" "${@:5}" --set "$4" "${wait[@]}" >/dev/null ;;
            rollback) helm rollback "$1" 1 "${wait[@]}" >/dev/null ;;
        esac
        [[ $(uids "$2") != "$before" ]] || fail "the $step of $1 replaced no pod"
        soon kept "$3"
        echo "$1 kept its data through the $step"
    done
    helm uninstall "$1" "${wait[@]}" >/dev/null
}

image redis "$REDIS_ROOTFS"
values=(--set 'global.security.allowInsecureImages=true,image.repository=local/redis,image.tag=1')
helm install redis "$CHARTS/redis" "${values[@]}" "${wait[@]}" >/dev/null
password=$(field secret/redis .data.redis-password | base64 -d)
redis() { kubectl exec redis-replicas-0 -- redis-cli --no-auth-warning -a "$password" "$@"; }
says OK redis -h redis-master set key kept
read_replica() { redis -h redis-replicas get key; }
soon kept read_replica
read_master() { redis -h redis-master get key; }
survives redis app.kubernetes.io/component=master read_master master.podLabels.round=second "${values[@]}"

# The chart leaves initialization to its image.
mkdir -p postgresql/opt
cat >postgresql/opt/start <<'END'
#!/bin/sh
set -e
if [ ! -s "$PGDATA/PG_VERSION" ]; then
    initdb --username=postgres --auth=scram-sha-256 --pwfile="$POSTGRES_PASSWORD_FILE" --locale=C
    echo 'host all all all scram-sha-256' >>"$PGDATA/pg_hba.conf"
fi
chmod 700 "$PGDATA"
touch "$POSTGRESQL_VOLUME_DIR/.initialized"
exec postgres -c listen_addresses='*' -c jit=off -c unix_socket_directories=/tmp
END
chmod 755 postgresql/opt/start
mkdir postgresql/etc
printf 'root:x:0:0::/:/bin/sh\ndb:x:1001:1001::/:/bin/sh\n' >postgresql/etc/passwd
programs=$(tar -tf "$POSTGRES_ROOTFS" | grep '/bin/pg_isready$' | grep /postgresql/)
image postgresql "$POSTGRES_ROOTFS" 'CMD ["/opt/start"]' "ENV PATH=$(dirname "${programs#.}"):/bin"
values=(--set 'global.security.allowInsecureImages=true,image.repository=local/postgresql,image.tag=1')
helm install postgresql "$CHARTS/postgresql" "${values[@]}" "${wait[@]}" >/dev/null
password=$(field secret/postgresql .data.postgres-password | base64 -d)
sql() { kubectl exec postgresql-0 -- psql "host=postgresql user=postgres password=$password" -Atc "$1"; }
soon INSERT sql "create table notes (note text); insert into notes values ('kept')"
read_row() { sql 'select note from notes'; }
survives postgresql app.kubernetes.io/name=postgresql read_row primary.podLabels.round=second "${values[@]}"

image alertmanager "$ALERTMANAGER_ROOTFS" 'ENTRYPOINT ["/usr/bin/prometheus-alertmanager"]'
values=(--set-string 'image.repository=local/alertmanager,image.tag=1')
helm install alertmanager "$CHARTS/alertmanager" "${values[@]}" "${wait[@]}" >/dev/null
amtool() { kubectl exec alertmanager-0 -- amtool --alertmanager.url=http://alertmanager:9093 "$@"; }
soon . amtool silence add alertname=disk --author=test --comment=kept
read_silence() { amtool silence query; }
survives alertmanager app.kubernetes.io/name=alertmanager read_silence podLabels.round=second "${values[@]}"
